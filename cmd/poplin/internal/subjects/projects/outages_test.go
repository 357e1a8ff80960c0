package projects

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// outageTest is a project on the node a, with a Service and a route of its name. The Service wiki is down for another reason.
type outageTest struct {
	*testing.T
	a, b *testNode
}

func simulateOutage(t *testing.T, name string, test func(outageTest)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			a, b, config := newPair()
			config.Projects[0].Pods = []string{"web"}
			config.Routes = []*schema.Route{{Document: shop, Backend: schema.RouteBackend{Service: shop, Port: schema.PortRef{Number: 80}}}}
			a.applied.Inputs.Revision = a.o.Confirmed()

			for total, name := range []string{shop.Name, "wiki"} {
				a.applied.Result.Services = append(a.applied.Result.Services, &services.Service{
					Document: &schema.Service{
						Meta:     schema.Meta{Name: schema.Name{Namespace: shop.Namespace, Name: name}},
						Selector: map[string]string{"app": name}, Ports: []schema.ServicePort{{Port: 80, Protocol: schema.TCP}},
					},
					Frontends: []services.Frontend{{Total: total}},
				})
			}
			test(outageTest{t, a, b})
		})
	})
}

func (o outageTest) start() {
	labels := map[string]string{"app": shop.Name, projectLabel: o.a.o.Confirmed().Config.Projects[0].NameOnHost(), serviceLabel: "web"}
	o.a.applied.containers = []round.Container{{Pod: record.Pod{Namespace: shop.Namespace, Name: shop.Name, Labels: labels}}}
	o.a.applied.Result.Services[0].Frontends = []services.Frontend{{Ready: 1, Total: 1}}
	o.report(deploy.OK, time.Minute)
}

func (o outageTest) stop() {
	o.a.applied.containers = nil
	o.a.applied.Result.Services[0].Frontends = nil
	o.a.applied.LostEndpoints = []schema.Name{shop}
}

// report lets the deployer report a phase for some time. With "", it is silent.
func (o outageTest) report(phase deploy.Phase, lasts time.Duration) {
	for range lasts / deploy.Interval {
		if phase != "" {
			o.a.say(phase, "v1", "")
		}
		o.a.expireExcuses(o.Context())
		<-time.After(deploy.Interval)
	}
}

// problemsOn returns those of the project's Service, its route, and the other Service.
func (o outageTest) problemsOn(n *testNode) []record.Problem {
	list := []record.Problem{
		{Code: "no-endpoints", Subject: "service " + shop.String()},
		{Code: "route-no-endpoints", Subject: "route " + shop.String()},
		{Code: "no-endpoints", Subject: "service " + shop.Namespace + "/wiki"},
	}

	snap := o.a.applied.Snapshot
	snap.Inputs.Members = n.o.Members()
	n.Excuse(list, snap)
	return list
}

func (o outageTest) expect(phase deploy.Phase, lasts time.Duration, isExcused bool) {
	o.Helper()
	o.report(phase, lasts)

	for _, n := range []*testNode{o.a, o.b} {
		if got := o.problemsOn(n); got[0].Unsure != isExcused || got[1].Unsure != isExcused || got[2].Unsure {
			o.Errorf("%q for %v, on %s: %+v", phase, lasts, n.o.Node, got)
		}
	}
}

func TestDeploymentExplainsItsOutage(t *testing.T) {
	simulateOutage(t, "crash", func(o outageTest) {
		o.start()
		o.stop()
		o.expect(deploy.Deploying, time.Minute, true)
		o.expect(deploy.Failed, time.Hour, true)

		last := o.a.applied
		o.a.restart()
		o.a.applied = last
		o.expect(deploy.Failed, time.Minute, true)

		if got := o.a.Problems(last.Snapshot); len(got) != 1 || !strings.HasSuffix(got[0].What, "no ready endpoint: "+shop.String()) {
			o.Errorf("the failure does not name its effect: %+v", got)
		}
	})

	simulateOutage(t, "first deployment", func(o outageTest) {
		o.expect(deploy.Preparing, time.Minute, true)
		o.expect(deploy.Refused, time.Hour, true)
		o.expect(deploy.OK, time.Minute, false)
	})
}

func TestOtherOutagesAreAlerts(t *testing.T) {
	for _, phase := range []deploy.Phase{deploy.OK, deploy.Preparing, deploy.Waiting, deploy.Refused, deploy.Failed} {
		simulateOutage(t, "later, while "+string(phase), func(o outageTest) {
			o.start()
			o.report(deploy.Deploying, time.Minute)
			o.report(phase, time.Minute)
			o.stop()
			o.expect(phase, time.Second, false)
		})
	}

	for name, phase := range map[string]deploy.Phase{"endless turn": deploy.Deploying, "dead deployer": ""} {
		simulateOutage(t, name, func(o outageTest) {
			o.start()
			o.stop()
			o.expect(deploy.Deploying, time.Minute, true)
			o.expect(phase, maxExcusedOutage, false)
		})
	}

	simulateOutage(t, "dead host", func(o outageTest) {
		o.expect(deploy.Deploying, time.Second, true)
		if o.a.member.State = record.Failed; o.problemsOn(o.b)[0].Unsure {
			o.Error("the excuse outlasts its host")
		}
	})

	simulateOutage(t, "another backend of the document", func(o outageTest) {
		o.expect(deploy.Deploying, time.Second, true)
		config := o.a.o.Confirmed().Config
		if config.Routes = append(config.Routes, &schema.Route{Document: shop}); o.problemsOn(o.b)[1].Unsure {
			o.Error("the excuse covers a missing Service")
		}
	})
}

func TestOnlyAShortPauseExplainsAHangingRoute(t *testing.T) {
	for _, c := range []struct {
		phase deploy.Phase
		lasts time.Duration
		want  bool
	}{{deploy.Paused, time.Minute, true}, {deploy.Paused, 2 * maxExcusedOutage, false}, {deploy.Deploying, time.Minute, false}} {
		simulateOutage(t, string(c.phase), func(o outageTest) {
			o.start()
			o.report(c.phase, c.lasts)

			list := []record.Problem{{Code: "route-unreachable", Subject: "route " + shop.String()}}
			if o.a.Excuse(list, o.a.applied.Snapshot); list[0].Unsure != c.want {
				o.Errorf("after %v, the route is excused: %t", c.lasts, list[0].Unsure)
			}
		})
	}
}
