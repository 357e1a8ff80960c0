package transfer

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
)

// A move is an export and an import whose outputs are each other's input.
//
//	source                              target
//	sends the manifest            →     checks for room, saves Importing
//	saves MovingAway, stops       ←     isReady
//	sends the parts               →     syncs them, saves Imported
//	saves MovedAway               ←     isDone
//
// So the target can start only after the source has stopped for good. The source starts again only after CallOff on the target.

// signal is a line of the target.
type signal string

const (
	isAlive signal = "alive"
	isReady signal = "ready"
	isDone  signal = "done"
)

// ErrPeerGone means that the other host has ended a move. It has said why, or the command that connects both hosts does.
var ErrPeerGone = errors.New("the other host has ended the move")

// answer sends a signal, if this is the target of a move.
func (j *job) answer(s signal) (err error) {
	if j.order.Verb == deploy.Receive {
		_, err = fmt.Fprintln(j.Out, s)
	}
	return err
}

// checkTarget refuses to stop a project for a host that would not start it.
func (j *job) checkTarget(ctx context.Context) error {
	if j.order.Verb == deploy.Receive {
		return j.CheckDeployer(ctx)
	}
	return nil
}

// move is the part of the source.
func (j *job) move(ctx context.Context) error {
	s, err := j.surveyWhole(ctx)
	if err != nil {
		return err
	}
	if err := j.checkMovable(ctx, s); err != nil {
		return err
	}

	m, err := j.manifest(ctx, s)
	if err != nil {
		return err
	}
	if !j.order.Force && j.hold.Reason != deploy.MovingAway {
		m.Needs = s.Needs
	}
	if m.MoveID = j.hold.MoveID; m.MoveID == "" || !j.hold.Reason.HasLeft() {
		m.MoveID = rand.Text()
	}
	j.noteGaps(m)

	f := j.newFlow(ctx)
	defer f.close()

	w, err := archive.NewWriter(f, m)
	if err != nil {
		return err
	}

	signals := readSignals(f)
	last := <-signals
	if last == isReady {
		j.hold.MoveID = m.MoveID
		if err := j.send(f.ctx, w, s); errors.Is(err, errClosed) {
			return ErrPeerGone
		} else if err != nil {
			return err
		}
		last = <-signals
	}

	if last != isDone || !j.hold.Reason.HasLeft() {
		return errors.Join(ErrPeerGone, context.Cause(f.ctx))
	}
	return j.setReason(deploy.MovedAway, j.order.Peer)
}

func (j *job) checkMovable(ctx context.Context, s survey) error {
	if j.hold.Reason.HasLeft() && j.hold.Peer != j.order.Peer {
		return deploy.Error{What: "the data has gone to " + j.hold.Peer, Remedy: "`poplin status projects` says how to go on or back"}
	}

	if text, lost := s.losses(nil); len(lost) > 0 && !j.order.Force && j.hold.Reason != deploy.MovingAway {
		return deploy.Error{
			What: "nothing was moved, because data may be lost: the move " + text,
			Remedy: "if " + j.order.Peer + " has that or needs none of it, add --force. " +
				"To copy it yourself, first run " + j.command(deploy.Stop),
		}
	}
	return j.checkStoppable(ctx, s)
}

// readSignals returns all but isAlive. The channel is closed when the flow ends.
func readSignals(f *flow) <-chan signal {
	signals := make(chan signal)

	go func() {
		defer close(signals)
		for lines := bufio.NewScanner(f); lines.Scan(); {
			if s := signal(lines.Text()); s != isAlive {
				select {
				case signals <- s:
				case <-f.ctx.Done():
				}
			}
		}
	}()
	return signals
}

// send stops the project, and writes the parts that the manifest has announced.
func (j *job) send(ctx context.Context, w *archive.Writer, announced survey) error {
	j.keepAlive = w.KeepAlive
	if err := j.stop(ctx, deploy.MovingAway, j.order.Peer); err != nil {
		return err
	}

	s, err := j.survey(ctx)
	if err != nil {
		return err
	}
	if !slices.Equal(s.VolumeNames(), announced.VolumeNames()) {
		return errors.New("a deployment has changed the volumes meanwhile")
	}

	if err := j.writeParts(ctx, w, s); err != nil {
		return err
	}
	return w.Close()
}

// callOff keeps this host from running the project, because the source of a move is about to start again.
func (j *job) callOff(ctx context.Context) error {
	switch {
	case j.hold.Reason.IsIncomplete():
		return nil
	case j.hold.Reason == deploy.Imported && j.hold.Peer == j.order.Peer && j.hold.MoveID != "":
		return j.setReason(deploy.Importing, j.order.Peer) // the next move may replace it
	}

	s, err := j.survey(ctx)
	switch {
	case err != nil:
		return err
	case len(j.traces(s)) == 0 && (j.hold.Reason.Stops() || !j.order.IsSelected):
		return nil
	case len(j.traces(s)) > 0 && !j.order.Force:
		return deploy.Error{
			What: "this host may have newer data than " + j.order.Peer,
			Remedy: fmt.Sprintf("to bring that back, run %s and %s. To use the old data instead, add --force",
				deploy.Command(deploy.Purge, j.order.Project, "--node", j.order.Peer),
				deploy.Command(deploy.Move, j.order.Project, "--to", j.order.Peer)),
		}
	case j.hold.Reason.HasLeft():
		return nil
	}

	if err := j.checkStoppable(ctx, s); err != nil {
		return err
	}
	return j.stop(ctx, deploy.MovedAway, j.order.Peer)
}
