package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// ciJob is a job of examples/ci as one script.
type ciJob struct {
	script string
	env    map[string]string
}

func readExample(t *testing.T, name string, value any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, "examples", "ci", name))
	must(t, err)
	must(t, yaml.Unmarshal(text, value))
}

// githubJob runs each step in a shell of its own, as the runner does. The conditions of all steps hold.
func githubJob(t *testing.T) ciJob {
	var workflow struct {
		Env  map[string]string
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	readExample(t, "github.yaml", &workflow)

	job := ciJob{env: workflow.Env}
	for _, step := range workflow.Jobs["review"].Steps {
		job.script += "(set -a; . \"$GITHUB_ENV\"; set +a\n" + step.Run + "\n)\n"
	}
	return job
}

func gitlabJob(t *testing.T) ciJob {
	var jobs map[string]struct {
		Variables map[string]string
		Script    []string
	}
	readExample(t, "gitlab.yaml", &jobs)
	return ciJob{strings.Join(jobs["poplin"].Script, "\n"), jobs["poplin"].Variables}
}

// run runs the job for the checked out branch against a mock of the forge. It returns the output and the comment.
func (j ciJob) run(t *testing.T, labels string) (output, comment string, err error) {
	comments := make(chan string, 1)
	forge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var posted struct{ Body string }
		switch r.URL.Path + " " + r.Header.Get("Authorization") + r.Header.Get("Private-Token") {
		case "/repos/team/network/issues/7/comments token secret":
			_ = json.NewDecoder(r.Body).Decode(&posted)
			comments <- posted.Body
		case "/projects/3/merge_requests/7/notes secret":
			comments <- r.PostFormValue("body")
		default:
			http.NotFound(w, r)
		}
	}))
	defer forge.Close()

	// The test binary stands for the installed program.
	const prologue = `go() { [ "$*" = "install github.com/poplin-net/poplin/cmd/poplin@$RELEASE" ]; }; : >"$GITHUB_ENV"
		CI_MERGE_REQUEST_DIFF_BASE_SHA=$(git merge-base origin/main HEAD)` + "\n"

	temp := t.TempDir()
	cmd := exec.Command("bash", "-ec", prologue+j.script)
	cmd.Env = append(os.Environ(), "no_proxy=*", "GITHUB_WORKSPACE=",
		"GITHUB_BASE_REF=main", "RUNNER_TEMP="+temp, "GITHUB_ENV="+temp+"/env", "GITHUB_STEP_SUMMARY="+temp+"/summary",
		"GITHUB_API_URL="+forge.URL, "GITHUB_REPOSITORY=team/network", "NUMBER=7", "TOKEN=secret",
		"CI_API_V4_URL="+forge.URL, "CI_MERGE_REQUEST_PROJECT_ID=3", "CI_MERGE_REQUEST_IID=7", "COMMENT_TOKEN=secret",
		"CI_MERGE_REQUEST_TARGET_BRANCH_SHA=", "CI_MERGE_REQUEST_LABELS="+labels,
		fmt.Sprint("STOP=", !slices.Contains(strings.Split(labels, ","), "harmful-ok")))
	for name, value := range j.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}

	out, err := cmd.CombinedOutput()
	if len(comments) > 0 {
		comment = <-comments
	}
	return string(out), comment, err
}

// TestCIExamples runs the commands of examples/ci for a branch that main has moved on from.
func TestCIExamples(t *testing.T) {
	hosttest.Need(t, "curl", "jq")
	jobs := map[string]ciJob{"github": githubJob(t), "gitlab": gitlabJob(t)}

	inClone(t)
	sh(t, "git branch start; echo '{apiVersion: v1, kind: Pod, metadata: {name: later}, spec: {nodeName: beta}}' >network/later.yaml"+
		commitEdits+"; git update-ref refs/remotes/origin/main HEAD")

	for _, c := range []struct {
		forges, edit, labels string
		passes               bool
		output, comment      string
	}{
		{"github gitlab", addPort, "", true, "2 minor effects", "- `default/web now answers on 10.96.0.80:81`"},
		{"github gitlab", changePort, "harmful-okay", false, "1 harmful effect", "**Harmful**\n\n- `default/web no longer answers"},
		{"github gitlab", changePort, "urgent,harmful-ok", true, "", "**Harmful**"},
		{"github gitlab", "sed -i s/reviewed/other/ network/cluster.yaml", "harmful-ok", false, "belongs to cluster", "would reject"},
		{"github", "sed -i s/8080/80800/ network/web.yaml", "", false, "::error title=Poplin,file=network/web.yaml,line=6,", ""},
		{"gitlab", "sed -i s/8080/80800/ network/web.yaml", "", false, "web.yaml:6:", ""},
	} {
		sh(t, "git checkout -q --detach start; "+c.edit+"; git commit -qam edit")

		for forge := range strings.FieldsSeq(c.forges) {
			output, comment, err := jobs[forge].run(t, c.labels)
			if (err == nil) != c.passes || !strings.Contains(output, c.output) || !strings.Contains(comment, c.comment) {
				t.Errorf("%s, %s: %v\n%s\ncomment:\n%s", forge, c.edit, err, output, comment)
			}
		}
	}
}

// TestCIExamplesWithoutComment checks the log of a job that has no token, or no summary.
func TestCIExamplesWithoutComment(t *testing.T) {
	hosttest.Need(t, "curl", "jq")
	github := githubJob(t)
	gitlab := gitlabJob(t)

	inClone(t)
	// The start pages put the documents at the top of the repository.
	sh(t, "git mv network/* .; git commit -qm move; git update-ref refs/remotes/origin/main HEAD")
	sh(t, strings.ReplaceAll(addPort, "network/", "")+"; git commit -qam edit")

	gitlab.script = "unset COMMENT_TOKEN\n" + gitlab.script
	output, comment, err := gitlab.run(t, "")
	if err != nil || comment != "" || !strings.Contains(output, "has no COMMENT_TOKEN") {
		t.Errorf("gitlab: %v\n%s\ncomment:\n%s", err, output, comment)
	}

	// The refused comment ends the job before its last step, which also prints the plan.
	github.env["TOKEN"] = "read-only"
	output, _, err = github.run(t, "")
	if err == nil || !strings.Contains(output, "default/web now answers on 10.96.0.80:81") {
		t.Errorf("github: %v\n%s", err, output)
	}
}
