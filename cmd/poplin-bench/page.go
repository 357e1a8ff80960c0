//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/browser"
	"github.com/poplin-net/poplin/cmd/internal/lab"
)

const (
	pageURL  = "http://127.0.0.1:8288/" // in node-1
	blankURL = "about:blank"
)

var desktop = browser.Screen{Width: 1280, Height: 1000}

// paintScript returns the milliseconds from the start of the navigation to the first paint of a view. The page
// inserts a view at once. The browser reports that paint only if the view has a larger text than the header,
// as the overview and the list of services do.
const paintScript = `new Promise((resolve, reject) => {
	setTimeout(() => reject(new Error("no view was painted: " + document.body.innerText)), 60000);
	new PerformanceObserver((list) => {
		const paint = list.getEntries().find((entry) => entry.element?.closest("main"));
		if (paint) resolve(paint.startTime);
	}).observe({type: "largest-contentful-paint", buffered: true});
})`

// startAskingScript asks the routes of the list of services without a pause, until stopAskingScript.
const startAskingScript = `window.isAsking = true, window.asking = (async () => {
	while (isAsking) {
		for (const route of ["api/overview", "api/services?limit=50"]) {
			const answer = await (await fetch(route)).json();
			if (answer.error) throw new Error(route + ": " + answer.error);
		}
	}
})(), true`

const stopAskingScript = `isAsking = false, asking.then(() => true)`

// pageRun is one column of the benchmark: a cluster with poplin ui and a browser in node-1.
type pageRun struct {
	*bench
	column  string
	shop    shop
	cluster *cluster
	tab     *browser.Tab
	version int // of the service that changes
}

// page measures the web page, and what it costs the daemon. Unlike the other benchmarks, it runs one
// cluster at a time: the daemons of a large one would slow a small one down.
func (b *bench) page(ctx context.Context, columns []string) error {
	if len(columns) == 0 {
		columns = b.scaled([]string{"3x10", "50x10000"}, []string{"3x10", "5x60"})
	}
	b.report.columns = columns

	var runs []*pageRun
	for _, column := range columns {
		s, err := parseShop(column)
		if err != nil {
			return err
		}
		runs = append(runs, &pageRun{bench: b, column: column, shop: s})
	}

	for _, r := range runs {
		if err := r.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", r.column, err)
		}
		if _, err := r.cluster.lab(ctx, "down"); err != nil {
			return err
		}
	}
	return nil
}

func (r *pageRun) run(ctx context.Context) (err error) {
	progress("%s: start", r.column)
	if err := r.startCluster(ctx); err != nil {
		return err
	}

	r.tab, err = browser.Start(exec.CommandContext(ctx, r.poplin, "lab", "--name", r.cluster.name, "exec", "node-1", "--"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.checkConsole(), r.tab.Close()) }()

	if err := r.awaitCluster(ctx); err != nil {
		return err
	}

	for _, measure := range []func(context.Context) error{r.measureLoads, r.measureChanges, r.measureRest} {
		if err := measure(ctx); err != nil {
			return err
		}
	}

	if r.screenshots == "" {
		return nil
	}
	return r.saveScreenshots(ctx)
}

// startCluster starts the lab and poplin ui. Only node-1 gets the services, so that many daemons fit on one machine.
func (r *pageRun) startCluster(ctx context.Context) error {
	c := r.newCluster()
	r.cluster = c

	common := c.dir + "-common"
	if err := errors.Join(writeTree(common, r.shop.commonDocuments()), writeTree(c.dir, r.shop.allDocuments())); err != nil {
		return err
	}
	if _, err := c.lab(ctx, "up", "--detach", "--no-servers", "--timeout", "10m", "--tree", "node-1="+c.dir, common); err != nil {
		return err
	}

	page := []string{r.poplin, "ui", "--no-token"}
	if r.shop.nodes > maxDaemons {
		c.serve(ctx, "node-1", "", r.self, "agent", "copies", strconv.Itoa(r.shop.nodes))
		page = append(page, "--run-dir", copiesDir)
	}

	c.serve(ctx, "node-1", "", page...)
	return waitFor(ctx, func() error {
		_, err := c.exec(ctx, "node-1", "", "curl", "-sSf", "--noproxy", "*", pageURL)
		return err
	})
}

// awaitCluster waits until the page shows all nodes and pods. This first load also warms the browser up.
func (r *pageRun) awaitCluster(ctx context.Context) error {
	if err := r.tab.Imitate(desktop); err != nil {
		return err
	}
	if err := r.load(ctx, "#/"); err != nil {
		return err
	}

	// The number of ready pods follows the nodes.
	return r.awaitText(ctx, fmt.Sprintf("%[1]d of %[1]d nodes alive %d ", r.shop.nodes, r.shop.nodes*len(shopApps)))
}

// awaitText waits until the page shows all texts at the same time.
func (r *pageRun) awaitText(ctx context.Context, texts ...string) error {
	return waitFor(ctx, func() error {
		shown, err := r.tab.Evaluate[string](`document.body.innerText.replace(/\s+/g, " ")`)
		if err != nil {
			return err
		}

		for _, text := range texts {
			if !strings.Contains(shown, text) {
				return fmt.Errorf("the page does not show %q: %.1000s", text, shown)
			}
		}
		return nil
	})
}

// navigate starts a fresh load of the page with a view.
func (r *pageRun) navigate(view string) error {
	// Without the blank page, the browser would only follow a link within the document.
	return errors.Join(r.tab.Open(blankURL), r.tab.Open(pageURL+view))
}

// load loads the page with a view, and waits for its heading.
func (r *pageRun) load(ctx context.Context, view string) error {
	if err := r.navigate(view); err != nil {
		return err
	}

	return waitFor(ctx, func() error {
		isShown, err := r.tab.Evaluate[bool](`document.querySelector("main h1") != null`)
		if err == nil && !isShown {
			return fmt.Errorf("the page does not show the view %s", view)
		}
		return err
	})
}

// setOpen opens the list of services, or leaves the page.
func (r *pageRun) setOpen(ctx context.Context, isOpen bool) error {
	if !isOpen {
		return r.tab.Open(blankURL)
	}
	return r.load(ctx, "#/services")
}

func (r *pageRun) checkConsole() error {
	lines, err := r.tab.Console()
	if len(lines) > 0 {
		return fmt.Errorf("the browser's console is not empty:\n%s", strings.Join(lines, "\n"))
	}
	return err
}

func (r *pageRun) measureLoads(context.Context) error {
	progress("%s: loads of the page", r.column)
	for range r.rounds * r.repeats() {
		for _, view := range []struct{ row, link string }{{"first screen (ms)", "#/"}, {"the list of services (ms)", "#/services"}} {
			if err := r.navigate(view.link); err != nil {
				return err
			}

			milliseconds, err := r.tab.Evaluate[float64](paintScript)
			if err != nil {
				return err
			}
			r.report.add(r.column, view.row, milliseconds)
		}
	}
	return nil
}

// repeats returns the number of loads or changes of each kind in a round.
func (r *pageRun) repeats() int { return r.bench.scaled(4, 1) }

// measureChanges measures changes of one service as changes does, alternately without and with the page.
func (r *pageRun) measureChanges(ctx context.Context) error {
	progress("%s: changes", r.column)
	log, err := r.cluster.followLog("node-1")
	if err != nil {
		return err
	}
	defer log.Close()

	for range r.rounds * r.repeats() {
		for _, step := range []struct {
			row              string
			isOpen, isAsking bool
		}{
			{"a change applied, no page (ms)", false, false},
			{"a change applied, page open (ms)", true, false},
			{"a change applied, page asks without a pause (ms)", true, true},
		} {
			if err := r.setOpen(ctx, step.isOpen); err != nil {
				return err
			}

			reaction, err := r.change(ctx, log, step.isAsking)
			if err != nil {
				return err
			}
			r.report.add(r.column, step.row, float64(reaction)/float64(time.Millisecond))
		}
	}
	return nil
}

// change replaces an endpoint, and returns the time from the snapshot of the directory to the commit in the kernel.
func (r *pageRun) change(ctx context.Context, log *lab.Log, isAsking bool) (_ time.Duration, err error) {
	if isAsking {
		if _, err := r.tab.Evaluate[bool](startAskingScript); err != nil {
			return 0, err
		}
		defer func() {
			_, stopErr := r.tab.Evaluate[bool](stopAskingScript)
			err = errors.Join(err, stopErr)
		}()
	}

	// The page's interval and the daemon's quiet time are both a second. Without a random
	// pause, every change would meet the same phase of the page.
	time.Sleep(rand.N(r.while))

	r.version = 1 + r.version%2
	if err := r.cluster.put(serviceFile(0), service(0, sliceEndpoints, r.version)); err != nil {
		return 0, err
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	applied, err := log.Applied(ctx)
	return applied.Reaction, err
}

// measureRest measures the processor time of node-1's daemon while nothing changes.
func (r *pageRun) measureRest(ctx context.Context) error {
	progress("%s: at rest", r.column)
	for range r.rounds {
		for _, step := range []struct {
			row    string
			isOpen bool
		}{
			{"the daemon at rest, no page (% of a core)", false},
			{"the daemon at rest, page open (% of a core)", true},
		} {
			if err := r.setOpen(ctx, step.isOpen); err != nil {
				return err
			}

			share, err := r.processorShare(ctx)
			if err != nil {
				return err
			}
			r.report.add(r.column, step.row, 100*share)
		}
	}
	return nil
}

// processorShare returns the share of a core that node-1's daemon uses. It watches for several
// seconds, because the kernel counts in ticks of 10 ms.
func (r *pageRun) processorShare(ctx context.Context) (float64, error) {
	before, err := r.cluster.usage(ctx, "node-1")
	if err != nil {
		return 0, err
	}

	start := time.Now()
	time.Sleep(5 * r.while)

	after, err := r.cluster.usage(ctx, "node-1")
	seconds := (after.user - before.user) + (after.kernel - before.kernel)
	return seconds / time.Since(start).Seconds(), err
}
