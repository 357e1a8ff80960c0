package reconciler

import (
	"errors"
	"slices"
)

// Failure is an operation that failed, with its consequences.
type Failure struct {
	OpError
	// Skipped has the operations that were left out because of it.
	Skipped Plan
}

// referrer is implemented by objects that depend on others whose keys they cannot name, such
// as a route on its source address.
type referrer interface{ RefersTo(Key) bool }

// failures collects failed operations, and assigns those that depend on them to their cause.
type failures struct {
	list []Failure
	// blocked has the objects that failed or were skipped, with the index of the cause in list.
	// missing has those of them that do not exist: an object with an old value blocks no other.
	blocked, missing map[Key]int
	referable        []Key // the missing objects that a referrer may need
}

func newFailures(known []Failure) *failures {
	f := &failures{blocked: map[Key]int{}, missing: map[Key]int{}}
	for _, failure := range known {
		f.add(failure.Op, failure.Err)
	}
	return f
}

// add records a failed operation, as a consequence if it depends on an earlier one.
func (f *failures) add(op Op, err error) {
	if !f.skip(op) {
		f.addAsOne(Plan{op}, err)
	}
}

// addAsOne records operations that failed together.
func (f *failures) addAsOne(plan Plan, err error) {
	f.list = append(f.list, Failure{OpError{plan[0], err}, slices.Clone(plan[1:])})
	for _, op := range plan {
		f.block(op, len(f.list)-1)
	}
}

// addNamed records the operations that a target's error names. It returns the rest of the error.
func (f *failures) addNamed(err error) (rest error) {
	switch err := err.(type) {
	case *OpError:
		if !errors.Is(err, ErrSkipped) {
			f.add(err.Op, err.Err)
		} else {
			f.skip(err.Op) // if all that it needs exists, the next pass applies it
		}
		return nil
	case interface{ Unwrap() []error }:
		for _, part := range err.Unwrap() {
			rest = errors.Join(rest, f.addNamed(part))
		}
		return rest
	}
	return err
}

func (f *failures) block(op Op, cause int) {
	key := op.Object().Key()
	f.blocked[key] = cause
	if op.Verb != Add {
		return
	}

	f.missing[key] = cause
	if m, ok := op.After.(Maker); ok {
		for _, made := range m.Makes() {
			f.missing[made] = cause
		}
	}
	if kind := key.Kind(); kind == KindAddress || kind == KindRoute || kind == KindChain {
		f.referable = append(f.referable, key)
	}
}

// skip reports whether an operation has failed or depends on one that has, and records that.
func (f *failures) skip(op Op) bool {
	if _, known := f.blocked[op.Object().Key()]; known || op.Verb == Delete {
		return known
	}

	needs := append(op.After.Needs(), op.After.Key())
	if r, ok := op.After.(referrer); ok {
		if i := slices.IndexFunc(f.referable, r.RefersTo); i >= 0 {
			needs = append(needs, f.referable[i])
		}
	}

	for _, key := range needs {
		if cause, found := f.missing[key]; found {
			f.list[cause].Skipped = append(f.list[cause].Skipped, op)
			f.block(op, cause)
			return true
		}
	}
	return false
}

// skipDependants returns the operations of a plan that can still succeed.
func (f *failures) skipDependants(plan Plan) Plan {
	if len(f.list) == 0 {
		return plan
	}
	return slices.DeleteFunc(slices.Clone(plan), f.skip)
}

// join returns an *OpError for each failed or skipped operation, joined.
func (f *failures) join() error {
	var errs []error
	for _, failure := range f.list {
		errs = append(errs, &failure.OpError)
		for _, op := range failure.Skipped {
			errs = append(errs, &OpError{op, ErrSkipped})
		}
	}
	return errors.Join(errs...)
}
