//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema/lists"
)

// reachedCommand is
//
//	reached write
//	reached check SEED COUNT
//
// write creates the first revision of testdata/reached.yaml, and the link current to it. check needs a lab without servers
// that follows this link. It makes COUNT changes, and compares the plan of each, `explain packet` and random Expectations
// with real connections. It goes on after a disagreement, and prints its counts at the end.
//
// POPLIN_TEST_REACHED=SEED:FIRST:LAST checks other changes, such as the one that has failed.
func reachedCommand(ts *testscript.TestScript, neg bool, args []string) {
	template, err := os.ReadFile("testdata/reached.yaml")
	ts.Check(err)
	documents := newVariedDocuments(string(template))

	if !neg && slices.Equal(args, []string{"write"}) {
		publishRevision(ts, writeRevision(ts, documents.String(), 0))
		return
	}

	seed, first, last := uint64(0), 1, 0
	if _, err := fmt.Sscanf(strings.Join(args, " "), "check %d %d", &seed, &last); neg || err != nil {
		ts.Fatalf("usage: reached write | reached check SEED COUNT")
	}
	if text := os.Getenv("POPLIN_TEST_REACHED"); text != "" {
		_, err := fmt.Sscanf(text, "%d:%d:%d", &seed, &first, &last)
		ts.Check(err)
	}

	random := rand.New(rand.NewPCG(seed, 0))
	for range first - 1 {
		documents.change(random)
	}

	c := &reachedCheck{reachedLab: openReachedLab(ts), documents: documents, counts: map[string]int{}}
	c.begin(string(template))
	for i := first; i <= last; i++ {
		c.name = fmt.Sprintf("%d:%d, %s", seed, i, documents.change(random))
		c.random = rand.New(rand.NewPCG(seed, uint64(i)))
		c.checkChange(i%3 == 0)
	}

	for _, name := range slices.Sorted(maps.Keys(c.counts)) {
		c.t.Logf("%8d %s", c.counts[name], name)
	}
	if first == 1 && last > 1 && (c.counts[countEnded] == 0 || c.counts[countBegun] == 0) {
		ts.Fatalf("the changes must end and begin some connections; choose another seed")
	}
}

// The names of two counts.
const (
	countEnded = "pairs of client and target: ended"
	countBegun = "pairs of client and target: begun"
)

// reachedCheck compares what Poplin says with the packets.
type reachedCheck struct {
	*reachedLab
	documents *variedDocuments
	current   *labRevision
	counts    map[string]int

	// name describes the current change. random chooses the samples for it, and complaints has its disagreements by kind.
	name       string
	random     *rand.Rand
	complaints map[string][]string
}

// begin applies the revision before the first change.
func (c *reachedCheck) begin(template string) {
	running, diagnostics := newVariedDocuments(template).parse()
	if running == nil {
		c.ts.Fatalf("%s", diagnostics.FirstError())
	}

	next, _ := c.documents.parse()
	c.current = c.apply(running, next, writeRevision(c.ts, c.documents.String(), c.marker), c.documents.String())
	c.try(c.current, connectionsOf(next))
}

// try counts the attempts of reachedLab.try.
func (c *reachedCheck) try(r *labRevision, connections []labConnection) {
	c.counts["connections: tried"] += c.reachedLab.try(r, connections)
}

// disagree counts a disagreement, and notes it for the report of the change.
func (c *reachedCheck) disagree(kind, format string, args ...any) {
	c.counts[kind]++
	c.complaints[kind] = append(c.complaints[kind], fmt.Sprintf(format, args...))
}

// checkChange plans and applies the documents as they are now.
func (c *reachedCheck) checkChange(asksDaemon bool) {
	start, before, text := time.Now(), c.current, c.documents.String()
	next, _ := c.documents.parse()
	dir := writeRevision(c.ts, text, c.marker)
	c.complaints = map[string][]string{}
	c.counts["changes"]++

	var basePlan, nodePlan api.Plan
	readBasePlan := c.startJSON("plan", "--base", before.dir, dir)
	if asksDaemon {
		nodePlan = c.planOnNode(dir)
	}

	// A client that only one of the revisions has does not count.
	clients := lists.Filter(clientsOf(next), func(from string) bool { return slices.Contains(clientsOf(before.Config), from) })
	own := connectionsOf(next)
	compared := slices.Concat(own, lists.Without(connectionsOf(before.Config), own))
	compared = lists.Filter(compared, func(k labConnection) bool { return slices.Contains(clients, k.from) })

	c.try(before, compared)
	c.current = c.apply(before.Config, next, dir, text)
	c.try(c.current, own)
	c.try(c.current, compared)

	changed := lists.Filter(compared, func(k labConnection) bool { return trendOf(before, c.current, k) != 0 })
	ended := lists.Count(changed, func(k labConnection) bool { return trendOf(before, c.current, k) < 0 })
	c.counts["pairs of client and target: compared"] += len(compared)
	c.counts[countEnded] += ended
	c.counts[countBegun] += len(changed) - ended

	readBasePlan(&basePlan)
	c.checkPlan("plan --base", basePlan, before, compared)
	if asksDaemon {
		c.checkPlan("plan of a node", nodePlan, before, compared)
	}

	expectations := c.randomExpectations(own)
	readFailures := c.startValidate(expectations)
	c.checkVerdicts(own, changed)
	readFailures()
	for _, e := range expectations {
		c.checkExpectation(e)
	}
	c.checkEvaluation()

	c.t.Logf("%s: %d ended, %d begun, %s", c.name, ended, len(changed)-ended, time.Since(start).Round(10*time.Millisecond))
	c.report(before.dir)
}

// report fails the test if the change has disagreements.
func (c *reachedCheck) report(formerDir string) {
	const shown = 4
	for _, kind := range slices.Sorted(maps.Keys(c.complaints)) {
		list := c.complaints[kind]
		c.t.Errorf("%s: %s: %d, among them:\n%s", c.name, kind, len(list), strings.Join(list[:min(len(list), shown)], "\n"))
	}

	if len(c.complaints) > 0 {
		c.t.Logf("go test -testwork keeps its revisions, %s and %s", filepath.Base(formerDir), filepath.Base(c.current.dir))
	}
}

// startJSON starts poplin, and returns a function that waits for it and reads its output. The exit code 1 is no error.
func (c *reachedCheck) startJSON(args ...string) func(into any) {
	var stdout, stderr bytes.Buffer
	command := exec.CommandContext(c.t.Context(), "poplin", append(args, "-o", "json")...)
	command.Env, command.Stdout, command.Stderr = c.ts.Value(variablesKey{}).([]string), &stdout, &stderr
	c.ts.Check(command.Start())

	return func(into any) {
		runErr := command.Wait()
		if err := json.Unmarshal(stdout.Bytes(), into); err != nil {
			c.ts.Fatalf("poplin %s: %v: %v\n%s", args, runErr, err, &stderr)
		}
	}
}

// sample returns up to count random elements of a list.
func sample[T any](random *rand.Rand, list []T, count int) []T {
	return lists.Map(random.Perm(len(list))[:min(count, len(list))], func(i int) T { return list[i] })
}
