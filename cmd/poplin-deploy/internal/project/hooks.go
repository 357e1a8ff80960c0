package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// Compose runs pre_start only if no container of the service runs, and pre_stop only if it stops all of them.
// The deployer runs the hooks that compose would skip.

// ignoresPostStart matches the versions of compose before 2.30. Debian's build of 2.26 accepts that hook, and does not run it.
var ignoresPostStart = regexp.MustCompile(`^2\.[12]?\d\.`)

// startWithHooks starts the new containers of a batch. containers are all of the project.
func (t *turn) startWithHooks(ctx context.Context, b batch, containers []docker.Container) error {
	config, err := t.paths().Resolved()
	if err != nil {
		return err
	}

	s := config.Services[b.Name]
	fresh := lists.Filter(containers, func(c docker.Container) bool { return b.Matches(c) && !c.Runs() })
	if len(s.PreStart)+len(s.PostStart) == 0 || len(fresh) == 0 {
		return t.up(ctx, b, "--detach", "--no-recreate")
	}

	// A container also runs if its post_start has failed or was interrupted. The next turn has to replace it.
	others := lists.Filter(t.history.Starting, func(id string) bool { return slices.Contains(docker.IDs(containers), id) })
	t.history.Starting = append(others, docker.IDs(fresh)...)
	if err := t.saveHistory(); err != nil {
		return err
	}

	limit := t.host.JobTimeout
	t.balancer.WaitFor(fmt.Sprintf("the hooks of service %s; they may take %s, and `docker kill` ends the turn", b.Name, limit))
	defer t.balancer.WaitFor("")

	ctx, cancel := context.WithTimeoutCause(ctx, limit, docker.HookError("a hook has not ended after "+limit.String()))
	defer cancel()

	if slices.ContainsFunc(b.Among(containers), docker.Container.Runs) && len(t.current(b.Service, containers)) == 0 {
		err = t.preStart(ctx, config, fresh[0])
	}
	if err == nil {
		err = t.up(ctx, b, "--detach", "--no-recreate")
	}
	for _, c := range fresh {
		if err == nil && ignoresPostStart.MatchString(c.Config.Labels[docker.VersionLabel]) {
			err = t.exec(ctx, c, "post_start", s.PostStart)
		}
	}
	if err != nil {
		return t.explainHook(ctx, b.Service, len(s.PreStart) > 0, err)
	}

	t.history.Starting = others
	return t.saveHistory()
}

// explainHook blames a service for the failure of its hook, so that the host does not repeat a migration by itself.
func (t *turn) explainHook(ctx context.Context, s state.Service, hasPreStart bool, err error) error {
	// A post_start also fails if its container has crashed.
	containers, _ := t.containers(ctx)
	for _, c := range lists.Filter(containers, s.Matches) {
		if c.RestartCount > 0 || c.State.Status == docker.Exited {
			t.culprit = s.Name
			return t.diagnose().failure(s, c, fault(c))
		}
	}

	if _, isHook := errors.AsType[docker.HookError](err); !isHook && !hasPreStart {
		return err
	}
	t.culprit = s.Name

	look := "try the hook's command in a container of its image on the host"
	if strings.Contains(err.Error(), "pre_start") && strings.Contains(err.Error(), "exited") {
		look = t.diagnose().readLogs()
	}

	return deploy.Error{
		What:   fmt.Sprintf("service %s cannot start: %v", s.Name, err),
		Remedy: look + "; then revert the commit, or " + t.state.Plan.ApplyAgain(),
	}
}

// preStart runs the hooks of a new container. The container of a failed one stays for its logs.
func (t *turn) preStart(ctx context.Context, config *compose.Config, c docker.Container) error {
	service := c.Service() + "-pre_start-hook"
	name := t.name + "-" + service

	for i := range config.Services[c.Service()].PreStart {
		if err := os.WriteFile(t.path(state.HookFile), []byte(config.PreStartFile(c.Service(), i, service, c.ID)), 0o600); err != nil {
			return err
		}

		err := t.compose(ctx, "--file", t.path(state.HookFile),
			"run", "--detach", "--no-deps", "--interactive=false", "--name", name, "--label", docker.HookLabel+"=pre_start", service)
		if err != nil {
			hook, _ := t.host.Docker.Container(ctx, name) // compose's last line lacks the cause
			cause := cmp.Or(t.secrets.Hide(hook.State.Error), err.Error())
			return docker.HookError(fmt.Sprintf("its hook pre_start[%d] cannot run: %s", i, cause))
		}

		out, err := t.Project.run(ctx, "/", "wait", name)
		if code := strings.TrimSpace(out.Stdout); code != "0" {
			return cmp.Or(err, error(docker.HookError(fmt.Sprintf("its hook pre_start[%d] has exited with code %s", i, code))))
		}

		if err := t.docker(ctx, "rm", name); err != nil {
			return err
		}
	}
	return nil
}

// hasPostStart reports whether a service has a hook that a mere restart would skip.
func (p *Project) hasPostStart(s state.Service) bool {
	config, err := p.paths().Resolved()
	return err == nil && len(config.Services[s.Name].PostStart) > 0
}

// onHooks runs a command of Docker for the containers of pre_start hooks that are left.
func (p *Project) onHooks(ctx context.Context, command ...string) error {
	out, err := p.run(ctx, "/", "ps", "--all", "--quiet",
		"--filter=label="+docker.ProjectLabel+"="+p.name, "--filter=label="+docker.HookLabel)
	if left := strings.Fields(out.Stdout); err == nil && len(left) > 0 {
		return p.docker(ctx, append(command, left...)...)
	}
	return err
}

// clearHooks removes what the hooks of earlier turns have left. One of an interrupted turn may still migrate, and ends first.
func (t *turn) clearHooks(ctx context.Context) error {
	if len(t.history.Starting) > 0 {
		t.plan.Stale = append(t.plan.Stale, t.history.Starting...)
		t.balancer.WaitFor("a hook of the interrupted turn; `docker kill` ends it")
		defer t.balancer.WaitFor("")

		limited, cancel := context.WithTimeout(ctx, t.host.JobTimeout)
		defer cancel()
		_ = t.onHooks(limited, "wait") // it runs again in any case
	}
	return t.onHooks(ctx, "rm", "--force")
}

// stop runs the pre_stop hooks of containers, and stops them with their own signal and timeout.
// A hook that fails or hangs does not keep its container, because that may be the broken one.
// The hooks are those of the last preparation, and not those with which a container was made.
func (t *turn) stop(ctx context.Context, containers []docker.Container) error {
	if len(containers) == 0 {
		return nil
	}

	if config, err := t.paths().Resolved(); err == nil {
		for _, c := range lists.Filter(containers, docker.Container.Runs) {
			if err := t.preStop(ctx, c, config.PreStop(c.Service())); err != nil && ctx.Err() == nil {
				t.log.Warn("the hook pre_stop has failed", "container", c.PlainName(), "error", err)

				t.history.Warnings = append(t.history.Warnings, deploy.Error{
					What: fmt.Sprintf("the container %s was stopped, although %v", c.PlainName(), err),
					Remedy: "check what the hook has left undone; then commit a correction, or " +
						t.state.Plan.ApplyAgain() + " to end this warning",
				})
				_ = t.saveHistory() // a full disk must not keep the container
			}
		}
	}
	return t.docker(ctx, append([]string{"stop"}, docker.IDs(containers)...)...)
}

func (t *turn) preStop(ctx context.Context, c docker.Container, hooks []compose.Hook) error {
	if len(hooks) == 0 {
		return nil
	}

	t.balancer.WaitFor(fmt.Sprintf("the hook pre_stop of %s; `docker kill %[1]s` ends it", c.PlainName()))
	defer t.balancer.WaitFor("")

	limit := t.host.JobTimeout
	if broken, _ := t.state.Failure(); broken != "" {
		limit = t.host.StartTimeout
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, docker.HookError("its hook pre_stop has not ended after "+limit.String()))
	defer cancel()

	return t.exec(ctx, c, "pre_stop", hooks)
}

// exec runs the hooks of one kind in a container.
func (t *turn) exec(ctx context.Context, c docker.Container, kind string, hooks []compose.Hook) error {
	literal := strings.NewReplacer("$$", "$").Replace

	for i, hook := range hooks {
		process := docker.Process{User: hook.User, WorkingDir: literal(hook.WorkingDir), Privileged: hook.Privileged}
		for _, word := range hook.Command {
			process.Cmd = append(process.Cmd, literal(word))
		}
		for name, value := range hook.Environment {
			if value != nil {
				process.Env = append(process.Env, name+"="+literal(*value))
			}
		}

		switch code, err := t.host.Docker.Exec(ctx, c.ID, process); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return docker.HookError(fmt.Sprintf("its hook %s[%d] cannot run: %s", kind, i, t.secrets.Hide(err.Error())))
		case code != 0:
			return docker.HookError(fmt.Sprintf("its hook %s[%d] has exited with code %d", kind, i, code))
		}
	}
	return nil
}
