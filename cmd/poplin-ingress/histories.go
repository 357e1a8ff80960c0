package main

import (
	"log/slog"
	"maps"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
)

// historyFormat is the version of savedHistories.
const historyFormat = 1

type savedHistories struct {
	Format int            `json:"format"`
	Routes []savedHistory `json:"routes"`
}

func (s *savedHistories) Versions() (saved, newest int) { return s.Format, historyFormat }

type savedHistory struct {
	Route   ingress.RouteKey `json:"route"`
	History outage.History   `json:"history"`
}

// historyFile keeps which routes have worked and which fail, so that a restart neither ends nor hides an outage.
type historyFile struct {
	path string
	log  *slog.Logger

	saved   map[ingress.RouteKey]outage.History
	failing bool
}

// load returns the saved histories. Without a usable file, there are none.
func (f *historyFile) load() map[ingress.RouteKey]outage.History {
	var file savedHistories
	if _, err := jsonfile.Load(f.path, &file); err != nil {
		f.log.Warn("cannot read which routes have worked", "file", f.path, "format", file.Format, "error", err)
		return nil
	}

	f.saved = map[ingress.RouteKey]outage.History{}
	for _, r := range file.Routes {
		f.saved[r.Route] = r.History
	}
	return f.saved
}

// save writes the histories if they have changed. The host and scheme of the last request alone are not worth a write.
func (f *historyFile) save(histories map[ingress.RouteKey]outage.History) {
	isSame := func(a, b outage.History) bool {
		a.Host = b.Host
		a.Secure = b.Secure
		return a == b
	}
	if maps.EqualFunc(histories, f.saved, isSame) {
		return
	}

	err := f.write(histories)
	if err == nil {
		f.saved = histories
	} else if !f.failing {
		f.log.Warn("cannot save which routes have worked", "file", f.path, "error", err)
	}
	f.failing = err != nil
}

func (f *historyFile) write(histories map[ingress.RouteKey]outage.History) error {
	file := savedHistories{Format: historyFormat}
	for key, history := range histories {
		file.Routes = append(file.Routes, savedHistory{key, history})
	}
	return jsonfile.SaveHint(f.path, file)
}
