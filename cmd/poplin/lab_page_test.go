//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/internal/browser"
)

// maxPageUpdates is how many of its updates, one a second, the page may need to show something.
// Unlike a time, their number does not grow on a busy machine.
const maxPageUpdates = 5

// pageKey is the key of the script's page in its values.
type pageKey struct{}

// pageCommand drives a headless Chromium in a node:
//
//	page open NODE LOG   opens the address that poplin ui has written to a file; nothing may reach the browser's console
//	page visit NODE URL  opens a site in .test at the first node, whatever its certificate and console
//	page go LINK         follows a link such as #/pods; after a whole URL, wait with page loads
//	page loads PATH      a document with that path has loaded
//	page reload RE       reloads the document, whose text must then match
//	page shows RE        the text matches within maxPageUpdates; negated, it does not match
//	page holds JS        the expression becomes true
//	page press KEY...    Tab, Enter, or characters to type
//	page runs FILE       evaluates a script
//	page fits NAME       the view is not wider than a desktop or a phone, breaks no word or address, and cuts off
//	                     or squeezes no column; saves screenshots in the directory POPLIN_TEST_SCREENSHOTS, if that is set
func pageCommand(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 2 || neg && args[0] != "shows" {
		ts.Fatalf("usage: page open|visit|go|loads|reload|shows|holds|press|runs|fits ARG...")
	}

	current := ts.Value(pageKey{}).(*page)
	p := *current
	switch args[0] {
	case "open":
		_, address, _ := strings.Cut(ts.ReadFile(args[2]), "The page is at ")
		*current = page{ts, openPage(ts, args[1], strings.TrimSpace(address))}
	case "visit":
		const names = "--host-resolver-rules=MAP *.test 192.0.2.1, MAP * ~NOTFOUND"
		*current = page{ts, openPage(ts, args[1], args[2], names, "--ignore-certificate-errors")}
	case "go":
		if strings.Contains(args[1], "://") {
			ts.Check(p.tab.Open(args[1]))
		} else {
			evaluate[string](p, fmt.Sprintf("location.hash = %q", args[1]))
		}
	case "loads":
		p.await(args[1], func() bool {
			path, err := p.tab.Evaluate[string]("document.readyState == 'complete' ? location.pathname : ''")
			return err == nil && path == args[1] // no script runs between two documents
		})
	case "reload":
		evaluate[bool](p, "window.isOld = true, setTimeout(() => location.reload()), true")
		p.await("the reload", func() bool {
			isNew, err := p.tab.Evaluate[bool]("!window.isOld && document.readyState == 'complete'")
			return err == nil && isNew
		})
		p.shows(regexp.MustCompile("(?m)"+args[1]), true)
	case "shows":
		p.shows(regexp.MustCompile("(?m)"+args[1]), !neg)
	case "holds":
		p.await(args[1], func() bool { return evaluate[bool](p, args[1]) })
	case "press":
		p.press(args[1:])
	case "runs":
		evaluate[bool](p, ts.ReadFile(args[1])+"; true")
	case "fits":
		p.fits(args[1])
	default:
		ts.Fatalf("unknown command page %s", args[0])
	}
}

func openPage(ts *testscript.TestScript, node, url string, siteFlags ...string) *browser.Tab {
	enter := exec.Command("poplin", "lab", "exec", node, "--")
	enter.Env = ts.Value(variablesKey{}).([]string)
	tab, err := browser.Start(enter, siteFlags...)
	ts.Check(err)

	t := ts.Value(testingKey{}).(testing.TB)
	ts.Defer(func() {
		if lines, err := tab.Console(); err != nil || (len(lines) > 0 && siteFlags == nil) {
			t.Errorf("console of the page: %v\n%s", err, strings.Join(lines, "\n"))
		}
		if err := tab.Close(); err != nil {
			t.Errorf("%v", err)
		}
	})

	ts.Check(tab.Open(url))
	evaluate[bool](page{ts, tab}, "performance.setResourceTimingBufferSize(1e5), true")
	return tab
}

type page struct {
	ts  *testscript.TestScript
	tab *browser.Tab
}

func evaluate[Value any](p page, expression string) Value {
	value, err := p.tab.Evaluate[Value](expression)
	p.ts.Check(err)
	return value
}

// text returns what a user reads, with single spaces between the cells of a row.
func (p page) text() string {
	return strings.ReplaceAll(evaluate[string](p, "document.body?.innerText ?? ''"), "\t", " ")
}

func (p page) await(what string, condition func() bool) {
	start := time.Now()
	for !condition() {
		if time.Since(start) > minTimeout {
			p.ts.Fatalf("not within %s: %s\n%s", minTimeout, what, p.text())
		}
		time.Sleep(retryPause)
	}
	p.ts.Logf("took %s: %s", time.Since(start).Round(10*time.Millisecond), what)
}

func (p page) shows(pattern *regexp.Regexp, want bool) {
	updates := func() int {
		return evaluate[int](p, "performance.getEntriesByType('resource').filter(e => e.name.endsWith('/api/overview')).length")
	}

	first := updates()
	p.await(fmt.Sprintf("%s is %t", pattern, want), func() bool {
		done, text := updates()-first, p.text()
		if done > maxPageUpdates && pattern.MatchString(text) != want {
			p.ts.Fatalf("after %d updates, %s is not %t:\n%s", done, pattern, want, text)
		}
		return pattern.MatchString(text) == want
	})
}

func (p page) press(words []string) {
	for _, word := range words {
		keys := []string{word}
		if word != "Tab" && word != "Enter" {
			keys = strings.Split(word, "")
		}

		for _, key := range keys {
			p.ts.Check(p.tab.Press(key))
		}
	}
}

// brokenWords is an expression for the IPv4 addresses, and the words and numbers of up to 20 characters, that take more than one line.
const brokenWords = `(() => {
	const broken = [], texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		for (const match of texts.currentNode.data.matchAll(/\d+(\.\d+){3}(\/\d+)?|(?<![\da-z])[\da-z]{2,20}(?![\da-z])/gi)) {
			const range = new Range();
			range.setStart(texts.currentNode, match.index);
			range.setEnd(texts.currentNode, match.index + match[0].length);
			if (new Set([...range.getClientRects()].map(r => r.top)).size > 1) {
				broken.push(match[0]);
			}
		}
	}
	return broken;
})()`

// unreadableCells is an expression for the tables and cells that are wider than their boxes, and for the texts in cells
// that take three lines or more in a column with room for about one word.
const unreadableCells = `(() => {
	const found = [...document.querySelectorAll(".table, td")].filter(e => e.scrollWidth > e.clientWidth + 1)
		.map(e => "cut off: " + e.innerText.slice(0, 60));
	for (const cell of document.querySelectorAll("td")) {
		const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
		while (texts.nextNode()) {
			const range = new Range();
			range.selectNode(texts.currentNode);
			const lines = new Set([...range.getClientRects()].map(r => r.top)).size;
			if (lines > 2 && cell.clientWidth < 170) {
				found.push("squeezed: " + texts.currentNode.data);
			}
		}
	}
	return found;
})()`

func (p page) fits(name string) {
	for _, s := range []struct {
		suffix string
		browser.Screen
	}{
		{"-phone", browser.Screen{Width: 360, Height: 1500, IsMobile: true}},
		{"-390", browser.Screen{Width: 390, Height: 1500, IsMobile: true}},
		{"-tablet", browser.Screen{Width: 760, Height: 1000}},
		{"-wide", browser.Screen{Width: 1400, Height: 800}},
		{"-dark", browser.Screen{Width: 1280, Height: 800, IsDark: true}},
		{"", browser.Screen{Width: 1280, Height: 800}},
	} {
		p.ts.Check(p.tab.Imitate(s.Screen))
		if dir := os.Getenv("POPLIN_TEST_SCREENSHOTS"); dir != "" {
			picture, err := p.tab.Screenshot()
			p.ts.Check(err)
			p.ts.Check(os.WriteFile(filepath.Join(dir, name+s.suffix+".png"), picture, 0o644))
		}

		if width := evaluate[int](p, "document.documentElement.scrollWidth"); width > s.Width {
			p.ts.Fatalf("%s is %d pixels wide on a screen of %d", name, width, s.Width)
		}
		if broken := evaluate[[]string](p, brokenWords); len(broken) > 0 {
			p.ts.Fatalf("%s breaks %q on a screen of %d", name, broken, s.Width)
		}

		if cells := evaluate[[]string](p, unreadableCells); len(cells) > 0 {
			p.ts.Fatalf("%s is unreadable on a screen of %d: %q", name, s.Width, cells)
		}
	}
}
