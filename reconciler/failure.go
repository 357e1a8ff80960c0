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

// member is implemented by objects that work only together with others, such as the elements of a
// frontend. The operations on a unit are applied or left out as a whole.
type member interface{ Unit() Key }

// restricted is implemented by objects that must not be added or changed while any operation on a unit fails,
// such as a client and the policies. RestrictedBy returns the key of that unit, or nil.
type restricted interface{ RestrictedBy() Key }

func unitOf(op Op) Key {
	if m, ok := op.Object().(member); ok {
		return m.Unit()
	}
	return op.Object().Key()
}

// halve divides a plan between units. The first half is empty if there is only one.
func halve(plan Plan) (first, second Plan) {
	position := map[Key]int{}
	for _, op := range plan {
		if _, seen := position[unitOf(op)]; !seen {
			position[unitOf(op)] = len(position)
		}
	}

	for _, op := range plan {
		if position[unitOf(op)] < len(position)/2 {
			first = append(first, op)
		} else {
			second = append(second, op)
		}
	}
	return first, second
}

// failures collects failed operations, and assigns those that depend on them to their cause.
type failures struct {
	list []Failure
	// blocked has the objects that failed or were skipped, with the index of the cause in list.
	// missing has those of them that do not exist: an object with an old value blocks no other.
	// units has the units of all that are blocked.
	blocked, missing, units map[Key]int
	referable               []Key    // the missing objects that a referrer may need
	kept                    []Object // the old values of blocked referrers
}

func newFailures(known []Failure) *failures {
	f := &failures{blocked: map[Key]int{}, missing: map[Key]int{}, units: map[Key]int{}}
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
	f.units[unitOf(op)] = cause
	if _, refers := op.Before.(referrer); refers {
		f.kept = append(f.kept, op.Before)
	}
	if op.Verb != Add {
		return
	}

	f.missing[key] = cause
	if m, ok := op.After.(Maker); ok {
		for _, made := range m.Makes() {
			f.missing[made] = cause
		}
	}
	if isReferable(op) {
		f.referable = append(f.referable, key)
	}
}

// isReferable reports whether a referrer may need the object of an operation. Members of larger
// units never are, and there are many.
func isReferable(op Op) bool {
	kind := op.Object().Kind()
	return kind == KindAddress || kind == KindRoute || kind == KindChain || kind == KindElement && unitOf(op) == op.Object().Key()
}

// skip reports whether an operation has failed or depends on one that has, and records that.
func (f *failures) skip(op Op) bool {
	if _, known := f.blocked[op.Object().Key()]; known {
		return true
	}

	cause, found := f.findCause(op)
	if found {
		f.list[cause].Skipped = append(f.list[cause].Skipped, op)
		f.block(op, cause)
	}
	return found
}

// findCause returns the index of the failure that prevents an operation.
func (f *failures) findCause(op Op) (cause int, found bool) {
	if cause, found = f.units[unitOf(op)]; found {
		return cause, true
	}

	key := op.Object().Key()
	if op.Verb == Delete { // an object that keeps its old value also keeps what that refers to
		if !isReferable(op) {
			return 0, false
		}
		if i := slices.IndexFunc(f.kept, func(o Object) bool { return o.(referrer).RefersTo(key) }); i >= 0 {
			return f.blocked[f.kept[i].Key()], true
		}
		return 0, false
	}

	for _, need := range append(op.After.Needs(), key) {
		if cause, found = f.missing[need]; found {
			return cause, true
		}
	}
	if r, ok := op.After.(restricted); ok {
		if cause, found = f.units[r.RestrictedBy()]; found {
			return cause, true
		}
	}
	if r, ok := op.After.(referrer); ok {
		if i := slices.IndexFunc(f.referable, r.RefersTo); i >= 0 {
			return f.missing[f.referable[i]], true
		}
	}
	return 0, false
}

// skipDependants returns the operations of a plan that can still succeed.
func (f *failures) skipDependants(plan Plan) Plan {
	for known := 0; known < len(f.blocked); { // an operation may block earlier ones of its unit
		known = len(f.blocked)
		plan = slices.DeleteFunc(slices.Clone(plan), f.skip)
	}
	return plan
}

// newConflicts returns the failures that are conflicts, and whose objects have none in known.
func (f *failures) newConflicts(known []Failure) []Failure {
	return slices.DeleteFunc(slices.Clone(f.list), func(failure Failure) bool {
		sameObject := func(old Failure) bool { return old.Op.Object().Key() == failure.Op.Object().Key() }
		return !errors.As(failure.Err, new(*ConflictError)) || slices.ContainsFunc(known, sameObject)
	})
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
