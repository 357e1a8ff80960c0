package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
)

// event is an event of a container or network.
type event struct {
	Type, Action string
	Actor        struct {
		ID         string
		Attributes map[string]string
	}
}

// container returns the ID of the container that the event concerns, or "".
func (e event) container() string {
	if e.Type == "network" {
		return e.Actor.Attributes["container"]
	}
	return e.Actor.ID
}

// subscribe returns the events that can change the containers. The channel is closed when the connection ends.
func (c *Client) subscribe(ctx context.Context) (<-chan event, error) {
	// Without the filter, every health check of a container would cause events.
	// Docker answers before it subscribes; since includes the events in between.
	filters := `{"type":["container","network"],` +
		`"event":["start","kill","die","pause","unpause","rename","health_status","connect","disconnect","destroy"]}`
	path := fmt.Sprintf("/events?since=%d&filters=%s", time.Now().Unix(), url.QueryEscape(filters))
	resp, err := dockerapi.Send(ctx, &c.http, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Sscanf(resp.Header.Get("Api-Version"), "1.%d", &c.version); err != nil {
		resp.Body.Close()
		return nil, fmt.Errorf("version of Docker's API: %w", err)
	}

	events := make(chan event, 1024)
	go func() {
		defer close(events)
		defer resp.Body.Close()

		for stream := json.NewDecoder(resp.Body); ctx.Err() == nil; {
			var e event
			if stream.Decode(&e) != nil {
				return
			}
			select {
			case events <- e:
			case <-ctx.Done():
			}
		}
	}()
	return events, nil
}
