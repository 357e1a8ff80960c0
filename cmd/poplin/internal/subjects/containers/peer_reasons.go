package containers

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

const (
	// reasonsTopic is the name under which nodes know the question.
	reasonsTopic = "unready-pods"
	// reasonsTimeout is short, because the page waits for the first answer.
	reasonsTimeout = time.Second
	// maxReasons limits the pods in an answer.
	maxReasons = 1000
)

type reasonsQuestion struct {
	Topic string `json:"topic"`
}

type reasonsAnswer struct {
	Pods []unreadyPod `json:"pods"`
}

type unreadyPod struct {
	Name   schema.Name `json:"name"`
	Reason string      `json:"reason"`
}

// PeerReasons asks other nodes why their pods are not ready. Gossip has only the readiness, because a reason may change
// with each probe. It is safe for concurrent use.
type PeerReasons struct {
	Ask questions.Transport
	// Current returns the last round, with the current results of probes.
	Current func() round.Snapshot

	recent questions.Recent[reasonsAnswer]
}

// Answer implements questions.Handler.
func (r *PeerReasons) Answer(_ context.Context, body json.RawMessage) json.RawMessage {
	var q reasonsQuestion
	if json.Unmarshal(body, &q) != nil || q.Topic != reasonsTopic {
		return nil
	}

	snap := r.Current()
	var pods []unreadyPod
	for _, p := range snap.Result.View.Self.Pods {
		if status := round.PodStatus(p, snap); status.Reason != "" {
			pods = append(pods, unreadyPod{schema.Name{Namespace: p.Namespace, Name: p.Name}, status.Reason})
		}
	}

	cut := func(limit int) reasonsAnswer { return reasonsAnswer{pods[:limit]} }
	encoded, _ := questions.Fit(min(len(pods), maxReasons), cut) // it is a plain value
	return encoded
}

// Read returns the reasons for the pods that live peers publish as not ready. It asks nobody if there is no such pod.
func (r *PeerReasons) Read(ctx context.Context, snap round.Snapshot) services.Reasons {
	unready := map[schema.Name]string{} // the node of each pod
	var peers []string
	for _, peer := range snap.Inputs.Members.Peers {
		for _, p := range peer.Pods {
			if !p.Ready && peer.State == record.Alive {
				unready[schema.Name{Namespace: p.Namespace, Name: p.Name}] = peer.Name
				peers = append(peers, peer.Name)
			}
		}
	}

	out := services.Reasons{}
	if len(peers) == 0 {
		return out
	}

	ages := questions.Ages{Fresh: time.Second, Usable: 10 * time.Second}
	answers := r.recent.Get(ctx, ages, func(ctx context.Context) map[string]*reasonsAnswer {
		answers, _ := questions.Ask[reasonsAnswer](ctx, r.Ask, slices.Compact(peers), reasonsQuestion{reasonsTopic}, reasonsTimeout)
		return answers
	})
	for node, answer := range answers {
		for _, p := range answer.Pods {
			if unready[p.Name] == node {
				out[p.Name] = p.Reason
			}
		}
	}
	return out
}
