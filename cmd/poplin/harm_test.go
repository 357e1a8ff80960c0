//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// harm is a program for scripts: harm SEED DURATION makes random changes to
// poplin's tables, as an administrator or another agent might. After every one
// to three changes it waits until the tables are restored, and prints how long
// that took. It fails if that takes longer than five times harmFigure.
func harm() {
	const usage = "usage: harm SEED DURATION"
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, usage)
		os.Exit(2)
	}
	seed, seedErr := strconv.ParseUint(os.Args[1], 10, 64)
	duration, err := time.ParseDuration(os.Args[2])
	if err = errors.Join(seedErr, err); err == nil {
		err = harmFor(seed, duration)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "harm:", err)
		os.Exit(1)
	}
}

// harmFigure is the stated time for restoring the tables.
const harmFigure = time.Second

func harmFor(seed uint64, duration time.Duration) error {
	want, err := poplinTables()
	if err != nil {
		return err
	}
	h := &harmer{rand: rand.New(rand.NewPCG(seed, 0)), parts: parseParts(want)}
	wantLines := canonical(want)
	var took []time.Duration
	for end := time.Now().Add(duration); time.Now().Before(end); {
		var done []string
		for range 1 + h.rand.IntN(3) {
			script := h.script()
			cmd := exec.Command("nft", "-f", "-")
			cmd.Stdin = strings.NewReader(script)
			if cmd.Run() == nil { // fails if the object does not exist (yet)
				done = append(done, script)
			}
		}
		if len(done) == 0 {
			continue
		}
		d, err := waitRestored(wantLines)
		if err != nil {
			return fmt.Errorf("after %q, after %d earlier changes: %w", done, len(took), err)
		}
		took = append(took, d)
		time.Sleep(time.Duration(h.rand.IntN(100)) * time.Millisecond)
	}
	if len(took) == 0 {
		return fmt.Errorf("nothing was changed")
	}
	slices.Sort(took)
	fmt.Printf("%d times restored; time: median %s, maximum %s (figure %s)\n",
		len(took), took[len(took)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), harmFigure)
	return nil
}

// waitRestored waits until the tables are restored. The time does not include the last
// listing, which takes seconds on a busy machine, and which nft restarts if there is a
// commit meanwhile.
func waitRestored(want []string) (time.Duration, error) {
	start := time.Now()
	for {
		took := time.Since(start)
		text, err := poplinTables()
		if err == nil {
			got := canonical(text)
			if slices.Equal(got, want) {
				return took, nil
			}
			err = fmt.Errorf("missing %q, unexpected %q", missingLines(want, got), missingLines(got, want))
		}
		if took > timeoutFactor*harmFigure {
			return 0, err
		}
		time.Sleep(100 * time.Millisecond) // listings take the processor from the daemon
	}
}

// poplinTables returns the tables as nft lists them.
func poplinTables() (string, error) {
	text := ""
	for _, family := range []string{"ip", "ip6"} {
		out, err := exec.Command("nft", "list", "table", family, "poplin").CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%w: %s", err, out)
		}
		text += string(out)
	}
	return text, nil
}

// canonical returns the sorted elements, rules and chains of a listing, because
// nft lists elements in any order.
func canonical(text string) []string {
	var out []string
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == ',' }) {
		part = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(part), "elements = { "), " }")
		out = append(out, part)
	}
	slices.Sort(out)
	return out
}

// missingLines returns up to five lines of a that are not in b.
func missingLines(a, b []string) []string {
	const maxLines = 5
	var out []string
	for _, line := range a {
		if _, found := slices.BinarySearch(b, line); !found && len(out) < maxLines {
			out = append(out, line)
		}
	}
	return out
}

// parts has the names of the objects in one family's table.
type parts struct {
	family string
	chains []string
	sets   []string
	// elements has the keys of each set, with their values if it is a map.
	elements map[string][][2]string
	maps     map[string]bool
}

var (
	tableText = regexp.MustCompile(`(?ms)^table (\S+) poplin \{$(.*?)^\}$`)
	partText  = regexp.MustCompile(`(?ms)^\t(chain|set|map) (\S+) \{$(.*?)^\t\}$`)
	itemsText = regexp.MustCompile(`(?s)elements = \{ (.*?) \}`)
)

// parseParts parses a listing.
func parseParts(text string) []parts {
	var out []parts
	for _, table := range tableText.FindAllStringSubmatch(text, -1) {
		p := parts{family: table[1], elements: map[string][][2]string{}, maps: map[string]bool{}}
		for _, part := range partText.FindAllStringSubmatch(table[2], -1) {
			kind, name, body := part[1], part[2], part[3]
			if kind == "chain" {
				p.chains = append(p.chains, name)
				continue
			}
			p.maps[name] = kind == "map"
			items := itemsText.FindStringSubmatch(body)
			if items == nil {
				continue
			}
			p.sets = append(p.sets, name)
			for _, item := range strings.Split(items[1], ",") {
				key, value, _ := strings.Cut(strings.TrimSpace(item), " : ")
				p.elements[name] = append(p.elements[name], [2]string{key, value})
			}
		}
		out = append(out, p)
	}
	return out
}

// harmer generates random changes.
type harmer struct {
	rand  *rand.Rand
	parts []parts
}

func pickOne[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// script returns a random change for nft -f.
func (h *harmer) script() string {
	p := pickOne(h.rand, h.parts)
	set, chain := pickOne(h.rand, p.sets), pickOne(h.rand, p.chains)
	item := pickOne(h.rand, p.elements[set])
	kind := "set"
	if p.maps[set] {
		kind = "map"
	}
	remove := fmt.Sprintf("delete element %s poplin %s { %s }\n", p.family, set, item[0])
	switch h.rand.IntN(12) {
	case 0, 1, 2:
		return remove
	case 3, 4: // changes the value
		if other := pickOne(h.rand, p.elements[set]); item[1] != "" && other[1] != item[1] {
			return remove + fmt.Sprintf("add element %s poplin %s { %s : %s }\n", p.family, set, item[0], other[1])
		}
		return remove
	case 5: // adds a service that is not in the documents
		number := 1 + h.rand.IntN(200)
		address := fmt.Sprintf("10.96.250.%d", number)
		if p.family == "ip6" {
			address = fmt.Sprintf("fd00:96::fff%d", number)
		}
		return fmt.Sprintf("add element %[1]s poplin services { %[2]s . tcp . 1 : 0x2 }\nadd element %[1]s poplin cluster-addresses { %[2]s }\n", p.family, address)
	case 6:
		return fmt.Sprintf("flush %s %s poplin %s\n", kind, p.family, set)
	case 7:
		return fmt.Sprintf("flush chain %s poplin %s\n", p.family, chain)
	case 8: // a chain can only be deleted without references to it
		return fmt.Sprintf("flush table %[1]s poplin\nflush map %[1]s poplin services\nflush map %[1]s poplin picks\nflush map %[1]s poplin special-services\ndelete chain %[1]s poplin %[2]s\n", p.family, chain)
	case 9:
		return fmt.Sprintf("insert rule %s poplin %s return\n", p.family, chain)
	case 10:
		return fmt.Sprintf("add chain %[1]s poplin mine\nadd set %[1]s poplin theirs { type inet_service; }\n", p.family)
	}
	if h.rand.IntN(4) == 0 {
		return "flush ruleset\n"
	}
	return fmt.Sprintf("delete table %s poplin\n", p.family)
}
