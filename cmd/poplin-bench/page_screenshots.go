//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/internal/browser"
)

// saveScreenshots saves the main views, and then the overview of a cluster in trouble.
func (r *pageRun) saveScreenshots(ctx context.Context) error {
	progress("%s: screenshots", r.column)
	if err := os.MkdirAll(r.screenshots, 0o755); err != nil {
		return err
	}

	for _, shot := range []struct {
		name, view string
		screen     browser.Screen
	}{
		{"overview", "#/", desktop},
		{"overview-phone", "#/", browser.Screen{Width: 360, Height: 1500, IsMobile: true}},
		{"overview-dark", "#/", browser.Screen{Width: desktop.Width, Height: desktop.Height, IsDark: true}},
		{"services", "#/services", desktop},
		{"service", "#/service?name=shop/checkout", desktop},
		{"pods", "#/pods", desktop},
		{"search", "#/search?search=checkout", desktop},
	} {
		if err := r.tab.Imitate(shot.screen); err != nil {
			return err
		}
		if err := r.load(ctx, shot.view); err != nil {
			return err
		}
		if err := r.saveScreenshot(shot.name); err != nil {
			return err
		}
	}

	if err := r.load(ctx, "#/"); err != nil {
		return err
	}
	if err := r.makeTrouble(ctx); err != nil {
		return err
	}
	return r.saveScreenshot("overview-trouble")
}

func (r *pageRun) saveScreenshot(name string) error {
	picture, err := r.tab.Screenshot()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.screenshots, r.column+"-"+name+".png"), picture, 0o644)
}

// trouble returns the nodes to cut and the pairs of other nodes whose tunnel to break. A small cluster gets fewer.
func (s shop) trouble() (cut []int, pairs [][2]int) {
	n := s.daemons()
	switch {
	case n < 5:
		return []int{n}, [][2]int{{1, 2}}
	case n < 10:
		return []int{n - 1, n}, [][2]int{{1, 2}, {2, 3}}
	}
	return []int{3 * n / 10, 8 * n / 10}, [][2]int{{1, 4 * n / 10}, {2 * n / 10, 6 * n / 10}, {5 * n / 10, 9 * n / 10}}
}

// makeTrouble cuts nodes and breaks tunnels, and waits until the open overview shows both.
func (r *pageRun) makeTrouble(ctx context.Context) error {
	progress("%s: trouble", r.column)
	cut, pairs := r.shop.trouble()
	for _, n := range cut {
		if _, err := r.cluster.lab(ctx, "cut", nodeName(n)); err != nil {
			return err
		}
	}

	texts := []string{fmt.Sprintf("%d of %d nodes alive", r.shop.nodes-len(cut), r.shop.nodes)}
	for _, pair := range pairs {
		for i, n := range pair {
			rules := fmt.Sprintf("table ip trouble { chain tunnel { type filter hook prerouting priority raw; "+
				"ip saddr %s udp dport %s drop; }; }", nodeAddress(pair[1-i]), tunnelPort)
			if _, err := r.cluster.exec(ctx, nodeName(n), "", "nft", rules); err != nil {
				return err
			}
		}

		a, b := nodeName(pair[0]), nodeName(pair[1])
		texts = append(texts, "Broken between "+min(a, b)+" and "+max(a, b))
	}
	return r.awaitText(ctx, texts...)
}
