package project

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestCompatibleHistoryAndLedger(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		ledgerPath := filepath.Join(f.host.StateDir, images.LedgerFile)
		fixtures := map[string]string{"testdata/history-1.json": f.path(state.HistoryFile), "testdata/images-1.json": ledgerPath}
		for fixture, path := range fixtures {
			content, err := os.ReadFile(fixture)
			f.must(err)
			f.write(path, string(content))
		}

		f.open("shop")
		l, err := f.host.ledger().Read()
		f.must(errors.Join(err, f.saveHistory(), jsonfile.Replace(ledgerPath, l)))

		for fixture, path := range fixtures {
			var want, got any
			if f.must(errors.Join(readJSON(fixture, &want), readJSON(path, &got))); !reflect.DeepEqual(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
			f.write(path, `{"version": 2}`)
		}

		if _, err := f.host.Open("shop", f); err == nil || !strings.Contains(err.Error(), "has version 2") {
			t.Errorf("a newer history: %v", err)
		}

		f.open("blog")
		f.deploy("{app: {image: a}}", "")
		if content, _ := os.ReadFile(ledgerPath); string(content) != `{"version": 2}` {
			t.Errorf("a newer ledger was replaced with %s", content)
		}
	})
}
