package ruleset

import (
	"errors"
	"fmt"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Check returns an error for each operation that the tables cannot hold.
// It runs before anything is sent, because the kernel's errors name the type of
// message but not the object.
func Check(plan reconciler.Plan) error {
	known := map[schema.Family]map[object.SetName]Layout{}
	for _, f := range Families() {
		known[f] = Layouts(f)
	}
	var errs []error
	for _, op := range plan {
		if err := checkObject(known[object.TableFamily(op.Object())], op.Object(), op.Verb); err != nil {
			errs = append(errs, &reconciler.OpError{Op: op, Err: err})
		}
	}
	return errors.Join(errs...)
}

func checkObject(known map[object.SetName]Layout, o reconciler.Object, verb reconciler.Verb) error {
	if known == nil {
		return fmt.Errorf("family %d has no table", object.TableFamily(o))
	}
	switch o := o.(type) {
	case object.Table:
		if verb != reconciler.Delete && o != object.NewTable(o.Family) {
			return fmt.Errorf("only version %d of the skeleton can be made", object.SkeletonVersion)
		}
	case object.Chain:
		if c, ok := ParseChain(o.Family, o.Name()); !ok || c != o {
			return errors.New("there is no such chain")
		}
	case object.Element:
		l, ok := known[o.Set]
		if !ok {
			l, ok = ChainLayout(o.Family, o.Set)
		}
		if !ok || l.Dynamic {
			return fmt.Errorf("set %q is not known", o.Set)
		}
		if err := l.check(o); err != nil {
			return err
		}
		if l.Verdict() {
			if _, ok := ParseChain(o.Family, o.Chain); !ok && !IsTarget(o.Chain) {
				return fmt.Errorf("chain %q is not known", o.Chain)
			}
		}
	}
	return nil
}
