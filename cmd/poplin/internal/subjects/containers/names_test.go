package containers

import (
	"context"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// fixed is a source whose containers a test sets.
type fixed struct{ running []round.Container }

func (f *fixed) Run(context.Context) error     { return nil }
func (f *fixed) Containers() []round.Container { return f.running }
func (f *fixed) Problems() []record.Problem    { return nil }

func named(engine, name string, host byte) round.Container {
	addresses := []netip.Addr{netip.AddrFrom4([4]byte{10, 244, 1, host})}
	pod := record.Pod{Namespace: "default", Engine: engine, Addresses: addresses}
	return round.Container{Pod: pod, ID: "id of " + name, ContainerName: name}
}

func TestPodNameOnLongNodes(t *testing.T) {
	for length, want := range map[int]string{6: "web-1-", 57: "web-1-", 60: "we-", 61: "w-", 62: "web-1-", 63: "web-1-", 100: "web-1-"} {
		node := strings.Repeat("n", length)
		pod := record.Pod{Namespace: "default", Name: podName(round.Container{ContainerName: "Web_1"}, node, false)}
		if err := pod.Check(); err != nil || pod.Name != want+node {
			t.Errorf("node name of %d characters: pod %s, %v", length, pod.Name, err)
		}
	}
}

func TestEachContainerIsItsOwnPod(t *testing.T) {
	long := strings.Repeat("shop-", 14)
	source := &fixed{[]round.Container{
		named(schema.Docker, "web_1", 2), named(schema.Docker, "web-1", 3), named(schema.Docker, "WEB.1", 4),
		named(schema.Podman, "web-1", 5), named(schema.Docker, long+"1", 6), named(schema.Docker, long+"2", 7),
		named(schema.CNI, "___", 8), named(schema.CNI, "ä", 9),
	}}

	for _, length := range []int{5, 52, 53, 54, 61, 62, 63} {
		node := strings.Repeat("n", length)
		seen := map[schema.Name]bool{}
		for _, c := range NewSet(node, nil, source).Refresh() {
			err := c.Check()
			if err != nil || seen[c.PodName()] || !strings.HasSuffix(c.Name, "-"+node) || length <= 52 && len(c.Name) > maxLabel {
				t.Errorf("node name of %d characters: container %s is pod %s; %v", length, c.ContainerName, c.PodName(), err)
			}
			seen[c.PodName()] = true
		}
	}
}

func TestNamesStay(t *testing.T) {
	first, second := named(schema.Docker, "web_1", 2), named(schema.Docker, "web-1", 3)
	source := &fixed{[]round.Container{first}}
	set := NewSet("alpha", nil, source)
	plain := set.Refresh()[0].PodName()
	if plain.Name != "web-1-alpha" {
		t.Fatalf("a single container is pod %s", plain)
	}

	foreseen := set.NameFor(second)
	source.running = []round.Container{second, first}
	both := set.Refresh()
	unique := both[0].PodName()
	if both[1].PodName() != plain || unique != foreseen || !regexp.MustCompile(`^web-1-[0-9a-f]{8}-alpha$`).MatchString(unique.Name) {
		t.Fatalf("pods are %s and %s; NameFor said %s", both[1].PodName(), unique, foreseen)
	}

	saved := map[schema.Name][]netip.Addr{plain: first.Addresses, unique: second.Addresses}
	if again := NewSet("alpha", saved, source).Refresh(); again[0].PodName() != unique || again[1].PodName() != plain {
		t.Errorf("after a restart, pods are %s and %s", again[1].PodName(), again[0].PodName())
	}

	source.running = []round.Container{second}
	for _, s := range []*Set{set, NewSet("alpha", saved, source)} {
		if got := s.Refresh()[0].PodName(); got != unique {
			t.Errorf("after the end of the other container, pod %s became %s", unique, got)
		}
	}
}
