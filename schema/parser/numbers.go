package parser

import (
	"cmp"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema/allocator"
)

// An automatic number is a cluster IP, node port or load-balancer address that a
// service gets although its document does not specify one. All nodes compute the
// same numbers, because they depend on the documents alone: a service prefers a
// number by the hash of its name. If a document specifies that number, or if the
// service is not the first that prefers it, it gets the next free one.

// choice is an automatic number of a service.
type choice struct {
	preferred frontend
	// next returns the first frontend that is not taken, starting at preferred.
	// full has the first frontend of each pool in which it has found none, so that no pool is searched in vain twice.
	next func(taken func(frontend) bool, full map[frontend]bool) (frontend, bool)
}

// numbers has the automatic numbers of a service that are not the preferred
// ones, by index of the choice. The zero frontend says that none was free.
type numbers map[int]frontend

// automatic chooses a number from a pool. It returns false if none is free.
func (s *serviceCompleter) automatic[T any](pool allocator.Pool[T], name string, frontendOf func(T) frontend) (claim, bool) {
	preferred := frontendOf(pool.Choose(name))
	f, moved := s.numbers[len(s.choices)]
	if !moved {
		f = preferred
	}
	s.choices = append(s.choices, choice{preferred, func(taken func(frontend) bool, full map[frontend]bool) (frontend, bool) {
		first := frontendOf(pool.First())
		if full[first] {
			return frontend{}, false
		}

		v, ok := pool.ChooseFree(name, func(v T) bool { return taken(frontendOf(v)) })
		if !ok && pool.IsSmall() {
			full[first] = true
		}
		return frontendOf(v), ok
	}})
	return claim{frontend: f, automatic: true}, f != frontend{}
}

// assignNumbers assigns the automatic numbers of all services, and returns those
// whose numbers have changed.
func (c *frontendChecker) assignNumbers(services []*document, nodes roster) (moved []*document) {
	assigned := c.chooseNumbers()
	if len(assigned) == 0 && !c.assigned {
		return nil
	}
	c.assigned = len(assigned) > 0
	for _, doc := range services {
		if n := assigned[doc]; !maps.Equal(n, doc.completed.numbers) {
			doc.completed = &completed{clusterKey: doc.completed.clusterKey, numbers: n}
			doc.completeService(c.cluster, nodes)
			moved = append(moved, doc)
		}
	}
	return moved
}

// chooseNumbers returns the numbers of the services that do not get all that
// they prefer.
func (c *frontendChecker) chooseNumbers() map[*document]numbers {
	type displaced struct {
		doc   *document
		index int // of the choice
	}
	var list []displaced
	candidates := maps.Clone(c.contested)
	for f := range c.reserved {
		candidates[f] = true
	}
	for f := range candidates {
		docs, taken := c.servicesByFrontend[f], c.reserved[f] != ""
		taken = taken || slices.ContainsFunc(docs, func(doc *document) bool { return doc.specifies(f) })
		for i, doc := range docs {
			if i > 0 && docs[i-1] == doc {
				continue // two of its choices prefer f
			}
			for k, choice := range doc.completed.choices {
				if choice.preferred != f {
					continue
				}
				if taken {
					list = append(list, displaced{doc, k})
				}
				taken = true
			}
		}
	}
	slices.SortFunc(list, func(a, b displaced) int {
		return cmp.Or(compareDocuments(a.doc, b.doc), cmp.Compare(a.index, b.index))
	})
	out, given := map[*document]numbers{}, map[frontend]bool{}
	taken := func(f frontend) bool { return given[f] || c.reserved[f] != "" || len(c.servicesByFrontend[f]) > 0 }
	full := map[frontend]bool{}
	for _, d := range list {
		f, ok := d.doc.completed.choices[d.index].next(taken, full)
		if !ok {
			f = frontend{}
		}
		if out[d.doc] == nil {
			out[d.doc] = numbers{}
		}
		out[d.doc][d.index], given[f] = f, true
	}
	return out
}

// specifies reports whether the document of a service specifies a frontend, or
// a port of that address.
func (doc *document) specifies(f frontend) bool {
	return slices.ContainsFunc(doc.completed.claims, func(c claim) bool {
		return !c.automatic && (c.frontend == f || f.address.IsValid() && wholeAddress(c.address) == f)
	})
}

// frontends returns the frontends that the document of a service specifies, and
// those that the service prefers otherwise.
func (doc *document) frontends() []frontend {
	var out []frontend
	for _, claim := range doc.completed.claims {
		if !claim.automatic {
			out = append(out, claim.frontend)
			if claim.what == externalIPClaim {
				out = append(out, wholeAddress(claim.address))
			}
		}
	}
	for _, choice := range doc.completed.choices {
		out = append(out, choice.preferred)
	}
	return out
}
