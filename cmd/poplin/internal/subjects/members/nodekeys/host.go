package nodekeys

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// ReadDocuments returns the documents in a directory, or nil if there are none. If they are invalid, as they are
// with node keys and a Node without a key, it returns the last good ones in the state directory.
func ReadDocuments(dir, stateDir string) (*schema.Config, error) {
	tree, err := source.Read(dir)
	if err == nil {
		config, diagnostics := parser.New().Parse(tree.Files)
		if config != nil {
			return config, nil
		}
		err = &api.InvalidError{Diagnostics: diagnostics}
	}

	saved := revision.NewFollower(slog.New(slog.DiscardHandler), stateDir, subjects.Guards)
	saved.Restore()

	switch {
	case saved.Current() != nil:
		return saved.Current().Config, nil
	case errors.Is(err, source.ErrMissing), errors.Is(err, source.ErrEmpty):
		return nil, nil
	}
	return nil, err
}

// UnderlayAddresses returns the addresses that a daemon with this --underlay would use without a Node document.
func UnderlayAddresses(ctx context.Context, stateDir, choice string) ([]netip.Addr, error) {
	host, err := linux.New(linux.Options{StateDir: stateDir, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer host.Close()

	underlay, err := host.Underlay(ctx, choice)
	if err != nil {
		return nil, fmt.Errorf("%w; name this host's address with --underlay", err)
	}
	return underlay.Addresses, nil
}
