package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

// Process is a command for a running container.
type Process struct {
	Cmd, Env         []string
	User, WorkingDir string
	Privileged       bool
}

// Exec runs a process, and returns its exit code. It uses the API, because all users of the host could read the arguments of
// `docker exec`.
func (c *Client) Exec(ctx context.Context, container string, p Process) (int, error) {
	body, _ := json.Marshal(p) // it has only plain values
	created, err := c.call[struct{ ID string }](ctx, http.MethodPost, "/containers/"+container+"/exec", nil, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}

	path := "/exec/" + created.ID
	_, err = c.call[struct{}](ctx, http.MethodPost, path+"/start", nil, strings.NewReader(`{"Detach": true}`))
	if err != nil && !errors.Is(err, io.EOF) { // the answer is empty
		return 0, err
	}

	for {
		switch state, err := c.get[struct{ ExitCode *int }](ctx, path+"/json", nil); {
		case err != nil:
			return 0, err
		case state.ExitCode != nil:
			return *state.ExitCode, nil
		}
		time.Sleep(100 * time.Millisecond)
	}
}
