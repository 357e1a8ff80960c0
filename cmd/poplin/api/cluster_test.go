package api

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// fakeObserver records the query of a list.
type fakeObserver struct {
	fakeDaemon
	query ListQuery
}

func (*fakeObserver) BriefStatus() Status { return Status{Node: "brief"} }

func (f *fakeObserver) Pods(q ListQuery) (Pods, error) {
	f.query = q
	return Pods{Total: 1}, f.err
}

func (f *fakeObserver) Services(_ context.Context, q ListQuery) (Services, error) {
	f.query = q
	return Services{Total: 2}, f.err
}

func (*fakeObserver) BriefExplainService(_ context.Context, namespace, name string) (ServiceExplanation, error) {
	return ServiceExplanation{Node: "brief", Namespace: namespace, Name: name}, nil
}

func TestObserverRoutes(t *testing.T) {
	daemon := &fakeObserver{}
	client, ctx := serve(t, daemon), t.Context()

	if s, err := client.BriefStatus(ctx); err != nil || s.Node != "brief" {
		t.Errorf("brief status: %v, %+v", err, s)
	}
	if s, err := client.Status(ctx); err != nil || s.Node != "" {
		t.Errorf("status: %v, %+v", err, s)
	}
	e, err := client.BriefExplainService(ctx, "shop", "web")
	if err != nil || e.Node != "brief" || e.Namespace != "shop" || e.Name != "web" {
		t.Errorf("explanation: %v, %+v", err, e)
	}

	q := ListQuery{Namespace: "shop", Node: "node-1", Selector: "a in (b,c),!d", Search: "x&y z", Offset: 3, Limit: 4}
	if list, err := client.Pods(ctx, q); err != nil || list.Total != 1 || daemon.query != q {
		t.Errorf("pods: %v, %+v for %+v", err, list, daemon.query)
	}
	if list, err := client.Services(ctx, ListQuery{}); err != nil || list.Total != 2 || daemon.query != (ListQuery{}) {
		t.Errorf("services: %v, %+v for %+v", err, list, daemon.query)
	}
}

func TestInvalidQuery(t *testing.T) {
	client := serve(t, &fakeObserver{fakeDaemon: fakeDaemon{err: &QueryError{"invalid label selector"}}})

	for want, q := range map[string]ListQuery{"invalid label selector": {}, "limit must be a number from 0": {Limit: -1}} {
		if _, err := client.Pods(t.Context(), q); !errors.As(err, new(*QueryError)) || err.Error() != want {
			t.Errorf("%#v, want %q", err, want)
		}
	}
}

// A daemon keeps running while its program is replaced, so it may lack a route.
func TestUnknownRoute(t *testing.T) {
	_, err := get[Pods](t.Context(), serve(t, &fakeDaemon{}), "/v1/later")
	if err == nil || !strings.Contains(err.Error(), "does not know /v1/later, so it is older") {
		t.Error(err)
	}
}
