// Package deploy is the contract between the daemon, `poplin sync` and the program poplin-deploy.
//
// The daemon decides which projects a host runs and when it is the host's turn. The program does the work. It sends a Report on its
// socket and reads a Feed, once in each Interval and more often during a turn. No password passes here.
package deploy

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/schema"
)

// Program is the name of the program, its unit and its socket. It runs as root, and has no group.
const Program = "poplin-deploy"

// ProjectsDir has the directory of each project, by its compose name.
const ProjectsDir = "/srv/poplin"

// RecipientCommand is the command of the program that prints the public key for encrypted files.
const RecipientCommand = "recipient"

// Interval is the longest time between two calls of the program.
const Interval = time.Second

// The routes of the socket.
const (
	FeedPath   = "/v1/feed"
	ReportPath = "/v1/report"
)

// Feed is what the daemon wants of the program.
type Feed struct {
	Node string `json:"node"`
	// Documents is the digest of the documents that have the Projects. It is "" unless they are accepted and not on probation.
	// The program takes a commit only if its documents have this digest.
	Documents string `json:"documents,omitempty"`
	// Projects are those of this node. The program removes all others when it takes a commit, except for those in Moving.
	Projects []Project `json:"projects,omitempty"`
	// Moving has the Projects of other nodes that must keep running here if they do, each with what its removal waits for.
	Moving map[schema.Name]string `json:"moving,omitempty"`
	// Searches has the result for each Status.Search.
	Searches map[schema.Name]Search `json:"searches,omitempty"`
	// SkipExport has the annotation places.SkipExport of all Projects, by their compose names. A change of it deploys nothing.
	SkipExport map[string]places.List `json:"skipExport,omitempty"`
	// Secrets has what the Projects say about their passwords, by their compose names. It is no part of Status.Digest, which must be
	// the same on hosts whose release does not read it.
	Secrets map[string]schema.ProjectSecrets `json:"secrets,omitempty"`
	// Turns has the Status.Digest that each project may deploy now.
	Turns map[schema.Name]string `json:"turns,omitempty"`
	// Obstacle says why a container that stops now may not start again, or is "". The program stops none meanwhile.
	Obstacle string `json:"obstacle,omitempty"`

	// Network is the Docker network of pods, or "" if Docker's containers cannot be pods.
	Network string `json:"network,omitempty"`
	// DNS has the addresses of the cluster's DNS, if there is one.
	DNS []netip.Addr `json:"dns,omitempty"`
	// HostPorts are those of the Pod documents on this node. No socket shows that they are taken.
	HostPorts []schema.HostPort `json:"hostPorts,omitempty"`
	// Pods are the Docker containers of this node that are pods, by their full IDs.
	Pods map[string]Pod `json:"pods,omitempty"`
}

// Project has the fields of a schema.Project that change what a host runs. The program also saves it.
type Project struct {
	Name schema.Name `json:"name"`
	// ComposeName is the result of NameOnHost. Named says that the document sets it.
	ComposeName string   `json:"composeName"`
	Named       bool     `json:"named,omitempty"`
	Path        string   `json:"path"`
	Files       []string `json:"files,omitempty"`
	Profiles    []string `json:"profiles,omitempty"`
	Pods        []string `json:"pods,omitempty"`
	Jobs        []string `json:"jobs,omitempty"`
	Decrypt     bool     `json:"decrypt,omitempty"`
	// LeaveBehind is the annotation places.LeaveBehind.
	LeaveBehind places.List `json:"leaveBehind,omitempty"`
}

// Pod is the state of a container.
type Pod struct {
	// NotReady says why the pod is not ready, or is "". A drain does not change it.
	NotReady string `json:"notReady,omitempty"`
	// Drained says that the container is in Report.Drain and may stop: its requests have ended, no other endpoint
	// could take new ones, or the time for that is over.
	Drained bool `json:"drained,omitempty"`
}

// Report is the state of the program.
type Report struct {
	// Commit is the full ID of the last commit that the program has taken. Projects describes that commit: a project
	// is OK only if it runs as the commit says.
	Commit string `json:"commit,omitempty"`
	// Error says why the program takes no commits, such as missing signatures.
	Error Error `json:"error,omitzero"`
	// Projects includes those whose removal has not ended.
	Projects []Status `json:"projects,omitempty"`
	// Removed has the compose names of the removed projects whose data the host still has.
	Removed []string `json:"removed,omitempty"`
	// Readable has the compose names of the projects whose directories all users of the host can enter.
	Readable []string `json:"readable,omitempty"`
	// Identity changes when the state of the program is lost or restored, as when the host is installed again.
	Identity string `json:"identity,omitempty"`
	// Copies has the projects that have run on this host, or were imported.
	Copies []Copy `json:"copies,omitempty"`
	// Holds are those with a reason.
	Holds []Hold `json:"holds,omitempty"`
	// Drain has the full IDs of the containers that should get new connections only if no other endpoint is ready.
	Drain []string `json:"drain,omitempty"`
}

// Phase is how far a project is on a host.
type Phase string

// The phases.
const (
	Preparing Phase = "preparing" // the host checks the files, pulls and builds
	Refused   Phase = "refused"   // the preparation has failed, and no container was stopped
	Waiting   Phase = "waiting"   // the host is prepared, and wants a turn
	Deploying Phase = "deploying" // the turn runs; the program resumes it after a restart without asking again
	Failed    Phase = "failed"    // the turn or the removal has failed, or a container has failed since
	Moving    Phase = "moving"    // the host is no longer selected, and runs the project until its new host or name has prepared it
	Removing  Phase = "removing"  // this needs no turn
	Paused    Phase = "paused"    // a command uses the project's data
	Stopped   Phase = "stopped"   // a Hold keeps the project from running
	OK        Phase = "ok"
)

// Status is the state of a project on a host.
type Status struct {
	Name  schema.Name `json:"name"`
	Phase Phase       `json:"phase"`
	// Digest covers the Project and its files in git, so it is the same on all hosts. A host can want several turns
	// for one digest, as after a change of its env file.
	Digest string `json:"digest"`
	// Broken is the digest that has failed on this host. It stays through all phases until the project works again.
	Broken string `json:"broken,omitempty"`
	// Error is set in the phases Refused and Failed, and while Broken is.
	Error Error `json:"error,omitzero"`
	// WaitsFor describes what keeps a preparation or a turn waiting, such as a build or a container.
	WaitsFor string `json:"waitsFor,omitempty"`
	// Search asks the daemon whether another host has the project's data. Each attempt to start it has another random text.
	Search string `json:"search,omitempty"`
	// Blocked says that the preparation keeps failing for something that another project may have, such as a port.
	Blocked bool `json:"blocked,omitempty"`
	// Images has the image of each service's containers as the compose file names it, by service.
	Images map[string]string `json:"images,omitempty"`
	// Ports are those that the containers publish, as compose writes them.
	Ports []string `json:"ports,omitempty"`
	// Deployed is when the newest container was created.
	Deployed time.Time `json:"deployed,omitzero"`
	// Kept are the committed files that were changed only on the host.
	Kept []string `json:"kept,omitempty"`
	// Warnings say what may not run as its author means it. They stop nothing.
	Warnings []Error `json:"warnings,omitempty"`
}

// Error is a failure with its remedy. Each is one line.
type Error struct {
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

func (e Error) Error() string { return e.What }

// Exchange sends a report to the daemon, and returns its feed.
func Exchange(ctx context.Context, c *companion.Client, r Report) (*Feed, error) {
	if err := companion.Put(ctx, c, ReportPath, r); err != nil {
		return nil, err
	}
	return companion.Get[Feed](ctx, c, FeedPath)
}

// DefaultFiles returns the compose files of a Project that names none: the first of compose's default names that is
// committed, and its override file.
func DefaultFiles(isCommitted func(name string) bool) []string {
	names := []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}
	first := slices.IndexFunc(names, isCommitted)
	if first < 0 {
		return nil
	}

	for _, name := range names {
		if override := strings.Replace(name, ".", ".override.", 1); isCommitted(override) {
			return []string{names[first], override}
		}
	}
	return []string{names[first]}
}
