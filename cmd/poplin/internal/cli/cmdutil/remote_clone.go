package cmdutil

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// awaitsNewestCommit reports whether a command waits for whatever the source of a host has.
func awaitsNewestCommit(c *cobra.Command, args []string) bool {
	return c.Name() == "wait" && (args[0] == "synced" || args[0] == "deployed") && !c.Flags().Changed("revision")
}

// compareWithClone says which commit a host has, and warns if that is not what the user sees in the working directory.
// A forgotten push is an error.
func compareWithClone(c *cobra.Command, h remote.Host) error {
	clone := provision.OpenClone(c.Context(), ".")
	if clone == nil {
		return nil
	}
	if _, _, err := scaffold.ReadDocuments("."); err != nil {
		return nil // the clone of something else
	}

	var output strings.Builder
	h.Log = io.Discard
	err := h.Run(c.Context(), &output, "status", "--output=json", "--run-dir="+c.Flag("run-dir").Value.String())

	var status api.Status
	_, object, _ := strings.Cut(output.String(), "{\n") // the user's shell may have greeted
	if err := cmp.Or(err, json.Unmarshal([]byte("{"+object), &status)); err != nil || status.Sync == nil {
		display.Printf(c.ErrOrStderr(), "Warning: cannot compare this clone with the commit of %s\n", h.Destination)
		return nil
	}

	display.Printf(c.ErrOrStderr(), "%s has %s of %s\n", status.Node, syncstate.Label(status.Sync.Revision), status.Sync.Source)
	if clone.HasUnpushedChanges(c.Context(), status.Sync.Revision) {
		return errors.New("your newest commit is not deployed: it has not been pushed")
	}

	if difference := clone.Difference(c.Context(), status.Sync.Revision); difference != "" {
		display.Printf(c.ErrOrStderr(), "Warning: %s\n", difference)
	}
	return nil
}
