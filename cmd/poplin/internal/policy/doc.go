// Package policy implements NetworkPolicy. It is pure.
//
// [Rules] says which connections the policies of a revision allow.
package policy
