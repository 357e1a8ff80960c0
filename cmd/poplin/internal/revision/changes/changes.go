// Package changes compares the documents of two revisions by name. It is pure.
package changes

import (
	"fmt"
	"iter"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Kind has the names of the documents of one kind that differ, sorted.
type Kind struct {
	Kind                    string
	Added, Removed, Changed []string
}

// Between returns the kinds that differ. before is nil for the first revision. The files and lines
// of documents do not count.
func Between(before, after *schema.Config) []Kind {
	var clusters []*schema.Cluster
	if before == nil {
		before = &schema.Config{}
	} else {
		clusters = []*schema.Cluster{before.Cluster}
	}

	hide := func(secrets []*schema.Secret) []*schema.Secret { return lists.Map(secrets, (*schema.Secret).Hidden) }
	all := []Kind{
		compare("Cluster", clusters, []*schema.Cluster{after.Cluster}, func(d *schema.Cluster) schema.Name { return d.Meta.Name }),
		Nodes(before, after),
		compare("Subnet", before.Subnets, after.Subnets, func(d *schema.Subnet) schema.Name { return d.Meta.Name }),
		compare("Pod", before.Pods, after.Pods, func(d *schema.Pod) schema.Name { return d.Meta.Name }),
		compare("Service", before.Services, after.Services, func(d *schema.Service) schema.Name { return d.Meta.Name }),
		compare("EndpointSlice", before.Slices, after.Slices, func(d *schema.EndpointSlice) schema.Name { return d.Meta.Name }),
		compare("Ingress", before.Ingresses, after.Ingresses, func(d *schema.Ingress) schema.Name { return d.Meta.Name }),
		compare("Secret", hide(before.Secrets), hide(after.Secrets), func(d *schema.Secret) schema.Name { return d.Meta.Name }),
		compare("Project", before.Projects, after.Projects, func(d *schema.Project) schema.Name { return d.Meta.Name }),
		compare("Expectation", before.Expectations, after.Expectations, func(d *schema.Expectation) schema.Name { return d.Meta.Name }),
	}
	all = append(all, policyKinds(before, after)...)
	return slices.DeleteFunc(all, func(k Kind) bool { return len(k.Added)+len(k.Removed)+len(k.Changed) == 0 })
}

// Nodes is Between for the Node documents.
func Nodes(before, after *schema.Config) Kind {
	return compare("Node", before.Nodes, after.Nodes, func(d *schema.Node) schema.Name { return d.Meta.Name })
}

func policyKinds(before, after *schema.Config) []Kind {
	was, is := before.Namespaces, after.Namespaces
	if before.HasUnreadNamespaces() || after.HasUnreadNamespaces() {
		was, is = nil, nil
	}

	return []Kind{
		compare("NetworkPolicy", before.Policies, after.Policies, func(d *schema.NetworkPolicy) schema.Name { return d.Meta.Name }),
		compare("Namespace", was, is, func(d *schema.Namespace) schema.Name { return d.Meta.Name }),
	}
}

// Policies describes the changes that concern NetworkPolicy, one in each string: "new NetworkPolicy shop/db".
func Policies(before, after *schema.Config) []string {
	var out []string

	was, is := before.PolicyMode(), after.PolicyMode()
	if was != is {
		out = append(out, fmt.Sprintf("networkPolicy: %s instead of %s", is, was))
	}
	if !was.Active() || !is.Active() { // the documents of one revision were not read
		return out
	}

	for _, k := range policyKinds(before, after) {
		for _, name := range k.Added {
			out = append(out, "new "+k.Kind+" "+name)
		}
		for _, name := range k.Changed {
			out = append(out, "change of "+k.Kind+" "+name)
		}
		for _, name := range k.Removed {
			out = append(out, "removal of "+k.Kind+" "+name)
		}
	}

	return out
}

// Same reports whether two documents differ at most in their files and lines.
func Same[T any](a, b *T) bool {
	return reflect.DeepEqual(a, b) || sameExceptPlaces(reflect.ValueOf(*a), reflect.ValueOf(*b))
}

// compare names the documents that differ between two sorted lists.
func compare[T any](kind string, before, after []*T, name func(*T) schema.Name) Kind {
	out := Kind{Kind: kind}
	text := func(d *T) string { return strings.TrimPrefix(name(d).String(), "/") }

	for was, now := range Pairs(before, after, name) {
		switch {
		case now == nil:
			out.Removed = append(out.Removed, text(was))
		case was == nil:
			out.Added = append(out.Added, text(now))
		case !Same(was, now):
			out.Changed = append(out.Changed, text(now))
		}
	}
	return out
}

// Pairs yields the old and the new document of each name in two sorted lists, with nil for one that is
// missing. It skips a pair with equal pointers, which the parser keeps for unchanged documents.
func Pairs[T any](before, after []*T, name func(*T) schema.Name) iter.Seq2[*T, *T] {
	return func(yield func(was, now *T) bool) {
		before, after := before, after
		for len(before) > 0 || len(after) > 0 {
			var was, now *T
			switch {
			case len(before) > 0 && len(after) > 0 && (before[0] == after[0] || name(before[0]) == name(after[0])):
				was, before = before[0], before[1:]
				now, after = after[0], after[1:]
			case len(after) == 0 || len(before) > 0 && name(before[0]).Compare(name(after[0])) < 0:
				was, before = before[0], before[1:]
			default:
				now, after = after[0], after[1:]
			}

			if was != now && !yield(was, now) {
				return
			}
		}
	}
}

var placeType = reflect.TypeFor[schema.Place]()

// sameExceptPlaces is reflect.DeepEqual for values of package schema, except that
// all Places are equal.
func sameExceptPlaces(a, b reflect.Value) bool {
	switch {
	case a.Type() == placeType:
		return true
	case a.Kind() == reflect.Struct && a.Type().PkgPath() == placeType.PkgPath():
		for i := range a.NumField() {
			if !sameExceptPlaces(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case a.Kind() == reflect.Slice:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !sameExceptPlaces(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

// Covers reports whether each of the inner ranges is within one of the outer ones.
func Covers(outer, inner []netip.Prefix) bool {
	return slices.Equal(outer, inner) || !slices.ContainsFunc(inner, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(outer, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Contains(p.Addr()) })
	})
}

// IsWide reports whether a range stands for the outside, not for a network that somebody owns: it is larger than
// an IPv4 /8 or an IPv6 /16, and is no private range.
func IsWide(p netip.Prefix) bool {
	if p.Addr().Is4() {
		return p.Bits() < 8
	}
	return p.Bits() < 7 || (p.Bits() < 16 && !p.Addr().IsPrivate() && !p.Addr().IsLinkLocalUnicast())
}

// OpensWide reports whether the second list has a wide range that the first does not cover.
func OpensWide(before, after []netip.Prefix) bool {
	return !Covers(before, lists.Filter(after, IsWide))
}

// ChangedFields returns the names of the fields of a document's struct that differ. The files and lines of documents do not count.
func ChangedFields[T any](was, now *T) []string {
	a, b := reflect.ValueOf(*was), reflect.ValueOf(*now)

	var out []string
	for _, field := range reflect.VisibleFields(a.Type()) {
		if !field.Anonymous && !sameExceptPlaces(a.FieldByIndex(field.Index), b.FieldByIndex(field.Index)) {
			out = append(out, field.Name)
		}
	}
	return out
}
