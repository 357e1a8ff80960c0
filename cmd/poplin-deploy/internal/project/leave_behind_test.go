package project

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestLeaveBehindCountsForOneDeployment(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.fill(mounting("db", "old"))
		f.leaveBehind = places.List{"volume:old"}
		f.deploy(mounting("db", "new"), "")
		f.deploy(mounting("db", "old"), "")

		if _, err := f.prepare(mounting("db", "new"), state.Request{}); err == nil || !strings.Contains(Explain(err).Remedy, "--force") {
			t.Fatalf("got %#v", err)
		}
		f.begin(mounting("db", "new"), state.Request{Empty: true})
	})
}

func TestLeaveBehindOutlastsAFailedTurn(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.fill(mounting("db", "old"))
		f.leaveBehind = places.List{"volume:old"}
		f.begin(mounting("db", "new"), state.Request{})
		f.deploy(mounting("db", "new"), "")
	})
}

func TestRenameIgnoresAnEntryOfAnEarlierDeployment(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.leaveBehind = places.List{"project:wiki"}
		f.open("wiki")
		f.fill(mounting("db", "./data"))

		f.open("docs")
		target, copyTo := f.commit(mounting("db", "./data"))
		if err := f.CheckRename(t.Context(), target, []Former{{"wiki", true}}, copyTo); err == nil {
			t.Error("the new name starts without its data")
		}
	})
}
