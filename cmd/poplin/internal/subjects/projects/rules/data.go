package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Pair is a Project before and after a change. Was is nil if the change adds the Project, and Now is nil if it removes it.
// The methods need both.
type Pair struct{ Was, Now *schema.Project }

// Pairs returns the Projects of two revisions in pairs. A removed Project and a new one are a pair if they have the same
// compose name, or else the same path.
func Pairs(before, after []*schema.Project) (pairs []Pair) {
	for was, now := range changes.Pairs(before, after, projectName) {
		pairs = append(pairs, Pair{was, now})
	}

	hasSameName := func(p Pair) bool { return !p.HasNewComposeName() }
	hasSamePath := func(p Pair) bool { return p.Was.Path == p.Now.Path }

	for _, matches := range []func(Pair) bool{hasSameName, hasSamePath} {
		pairs = JoinRenamed(pairs, func(p Pair) bool { return matches(p) && p.SharesNode() })
		pairs = JoinRenamed(pairs, matches)
	}
	return pairs
}

// JoinRenamed joins each new Project with the first removed one of which it is a rename.
func JoinRenamed(pairs []Pair, isRename func(Pair) bool) []Pair {
	pairs = slices.Clone(pairs)

	for i, added := range pairs {
		if added.Was != nil || added.Now == nil {
			continue
		}

		isFormer := func(p Pair) bool { return p.Was != nil && p.Now == nil && isRename(Pair{p.Was, added.Now}) }
		if former := slices.IndexFunc(pairs, isFormer); former >= 0 {
			pairs[i].Was = pairs[former].Was
			pairs[former] = Pair{}
		}
	}
	return lists.Without(pairs, []Pair{{}})
}

// HasNewComposeName reports whether the name changes to which the data belongs.
func (p Pair) HasNewComposeName() bool { return p.Was.NameOnHost() != p.Now.NameOnHost() }

// SharesNode reports whether a node runs the Project both before and after the change.
func (p Pair) SharesNode() bool { return len(p.keptNodes()) > 0 }

// Nodes returns the nodes that need the former data: those that keep the Project, or else those that get it.
func (p Pair) Nodes() []string {
	if p.SharesNode() {
		return p.keptNodes()
	}
	return p.Now.Nodes
}

func (p Pair) lostNodes() []string   { return lists.Without(p.Was.Nodes, p.Now.Nodes) }
func (p Pair) gainedNodes() []string { return lists.Without(p.Now.Nodes, p.Was.Nodes) }
func (p Pair) keptNodes() []string   { return lists.Without(p.Was.Nodes, p.lostNodes()) }

// isMove reports whether nodes take the place of others. With a new compose name, the change counts as a rename.
func (p Pair) isMove() bool {
	return len(p.lostNodes()) > 0 && len(p.gainedNodes()) > 0 && !p.HasNewComposeName()
}

// IsLeftBehind reports whether the Project may start without the data of all these places. Only a new entry counts.
func (p Pair) IsLeftBehind(list ...places.Place) bool {
	return len(lists.Without(list, p.addedEntries())) == 0
}

func (p Pair) addedEntries() places.List {
	return lists.Without(places.ListOf(p.Now, places.LeaveBehind), places.ListOf(p.Was, places.LeaveBehind))
}

func (p Pair) newlyLeftBehind() places.List {
	return lists.Filter(p.addedEntries(), places.Place.IsValid)
}

// startWithout returns the remedy that gives up some places. Its annotation keeps the present entries.
func (p Pair) startWithout(list ...places.Place) string {
	return "To start without it, " + places.GiveUp(p.Now, list...)
}

// LeftBehindDetail describes a new entry of the annotation places.LeaveBehind.
func LeftBehindDetail(place places.Place) string {
	return fmt.Sprintf(": it may start without the data of %s, as %s says", place, places.LeaveBehind)
}

func (p Pair) moveDetail() string {
	lost, gained := p.lostNodes(), record.JoinNames(p.gainedNodes())

	list := lists.Map(lost, places.Node.Named)
	if p.IsLeftBehind(list...) {
		return fmt.Sprintf("; its data stays there, and it starts on %s without that data, as %s says", gained, places.LeaveBehind)
	}

	return fmt.Sprintf("; if it has data there, it keeps serving there, and hosts refuse to start it on %s. "+
		"To bring the data, run %s before or after you merge this commit. %s", gained, p.moveCommand(), p.startWithout(list...))
}

func (p Pair) moveCommand() string {
	node := "NODE"
	if gained := p.gainedNodes(); len(gained) == 1 {
		node = gained[0]
	}
	return "`poplin project move " + argument(p.Now) + " --to " + node + "`"
}

// argument returns the name of a Project as commands take it.
func argument(p *schema.Project) string { return strings.TrimPrefix(p.Meta.Name.String(), "default/") }

// RenameDetail describes a new compose name. lost has the places that only the former name mounts, if the compose files are known.
func (p Pair) RenameDetail(lost places.List) string {
	former := p.Was.NameOnHost()
	whole := places.Project.Named(former)
	head := fmt.Sprintf(" from %s to %s; ", former, p.Now.NameOnHost())

	if p.IsLeftBehind(whole) || (len(lost) > 0 && p.IsLeftBehind(lost...)) {
		return head + fmt.Sprintf("it starts without the data of %s, as %s says", former, places.LeaveBehind)
	}

	condition := former + " has data that the new name would not mount"
	if len(lost) > 0 {
		condition = "there is data in " + strings.Join(lists.Map(lost, func(place places.Place) string { return string(place) }), " or ")
	}

	keep := "To keep the data, set `composeName: " + former + "`"
	if !p.SharesNode() && len(p.Was.Nodes) > 0 && len(p.Now.Nodes) > 0 {
		keep += ", and run " + p.moveCommand()
	}
	return head + fmt.Sprintf("hosts refuse that if %s, and %s keeps serving. %s. %s", condition, former, keep, p.startWithout(whole))
}

// ReplacementDetail describes a mount that takes the place of another.
func (p Pair) ReplacementDetail(r places.Replacement) string {
	old, next := sourceOf(r.Old), sourceOf(r.New)
	if old == next {
		next += " with other options"
	}

	head := fmt.Sprintf(": service %s gets %s in place of %s", r.New.Service, next, old)
	if p.IsLeftBehind(r.Old.Place) {
		return head + fmt.Sprintf(", and starts without that data, as %s says", places.LeaveBehind)
	}

	name := argument(p.Now)
	detail := head + fmt.Sprintf("; hosts refuse that if the old place has data, and the old version keeps serving. To bring the data, "+
		"run `poplin project stop %s`, copy the files on the host, and run `poplin project start %[1]s`. %s",
		name, p.startWithout(r.Old.Place))

	if strings.Contains(r.Old.Place.Name(), "${") {
		detail += ", with the host's values of the variables"
	}
	return detail
}

func sourceOf(m places.Mount) string {
	if m.Subpath != "" {
		return fmt.Sprintf("%s (subpath %s)", m.Place, m.Subpath)
	}
	return string(m.Place)
}
