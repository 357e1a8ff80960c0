package transfer

import (
	"context"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// stopAttempts is how often the deployer gets the claim back to stop the containers.
const stopAttempts = 5

// isInUse reports whether a container of the project runs, or may start after a reboot.
func isInUse(c docker.Container) bool {
	return !c.HasEnded() || (c.Restarts() && !c.IsOneOff())
}

// runs reports whether the project has a container in use, or one that the deployer would start again.
func (j *job) runs(s survey) bool {
	isKept := func(c docker.Container) bool { return !c.IsOneOff() && !j.hold.Reason.Stops() }
	return slices.ContainsFunc(s.Containers, isInUse) || slices.ContainsFunc(s.Containers, isKept)
}

func (j *job) checkStoppable(ctx context.Context, s survey) error {
	if !slices.ContainsFunc(s.Containers, isInUse) {
		return nil
	}

	if c := lists.First(s.Containers, func(c docker.Container) bool { return c.IsOneOff() && isInUse(c) }); c.ID != "" {
		return deploy.Error{What: "the one-off container " + c.Name[1:] + " runs", Remedy: "wait for its end, or stop it on the host"}
	}
	return j.CheckDeployer(ctx)
}

func (j *job) stopForUser(ctx context.Context) error {
	s, err := j.survey(ctx)
	if err != nil {
		return err
	}
	if err := j.checkStoppable(ctx, s); err != nil {
		return err
	}

	if j.hold.Reason.Stops() {
		return j.stop(ctx, j.hold.Reason, j.hold.Peer) // that reason says more
	}
	return j.stop(ctx, deploy.StoppedByUser, "")
}

// stop saves a reason, and returns with the claim when the deployer has stopped all containers.
func (j *job) stop(ctx context.Context, reason deploy.Reason, peer string) error {
	if err := j.setReason(reason, peer); err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		if err := j.takeClaim(ctx); err != nil {
			return err
		}

		containers, err := j.Docker.AllContainers(ctx, j.name())
		left := lists.First(containers, isInUse)
		switch {
		case err != nil:
			return err
		case left.ID == "":
			j.Note("the project is stopped")
			return nil
		case attempt == stopAttempts:
			return deploy.Error{
				What:   "the deployer has not stopped the container " + left.Name[1:],
				Remedy: "read `journalctl -u poplin-deploy` on the host. It leaves containers alone that it has not adopted",
			}
		}

		j.dropClaim()
		if !wake.Wait(ctx, time.After(2*deploy.Interval)) {
			return context.Cause(ctx)
		}
	}
}

// start ends a hold. The caller has called a move off at the order's Peer.
func (j *job) start(context.Context) error {
	switch reason := j.hold.Reason; {
	case reason.IsIncomplete():
		return j.errIncomplete()
	case reason.HasLeft() && j.hold.Peer != j.order.Peer:
		return deploy.Error{What: "the data has gone to " + j.hold.Peer, Remedy: "run " + j.command(deploy.Start)}
	case reason == deploy.Purged && !j.order.Force:
		return deploy.Error{What: "the data on this host was deleted", Remedy: "import or move data here, or add --force to start empty"}
	case reason.Stops():
		return j.setReason("", "")
	}
	return nil
}
