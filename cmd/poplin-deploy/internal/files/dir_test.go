package files

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
)

// version returns the arguments of Update for a tree.
func version(t *testing.T, tree string) (string, List) {
	dir := t.TempDir()
	list := make(List)
	for name, file := range build(t, dir, tree) {
		list[name] = Entry{file.ID, file.Mode}
	}
	return dir, list
}

func deployed(t *testing.T, tree string) Dir {
	t.Helper()
	d := Dir{Path: t.TempDir() + "/poplin/shop", Inventory: t.TempDir() + "/shop/written"}
	check(t, d.Update(version(t, tree)))
	return d
}

var updates = map[string]struct{ before, host, after, want, kept, refusal string }{
	"never in git":        {before: "d/a=1", host: "printf x >d/b", after: "c=1", want: "c=1 d/b=x"},
	"changed in git":      {before: "a=1 b=1 c>a d=1 e*1", after: "a=2 c=a d>1 e=1", want: "a=2 c=a d>1 e=1"},
	"changed on the host": {before: "a=1 b=1", host: "printf x >a", after: "a=1 b=2", want: "a=x b=2", kept: "a"},
	"deleted on the host": {before: "a=1 d/b=1 d/c=1", host: "rm -r a d", after: "a=1 d/b=2", want: "a=1 d/b=2"},
	"changed in both":     {before: "a=1 b=1", host: "echo hunter2 >b", after: "a=2 b=2", refusal: "b was changed both"},
	"changed alike":       {before: "a=1", host: "printf 2 >a", after: "a=2", want: "a=2"},
	"changed and deleted": {before: "a=1", host: "printf x >a", want: "a=x"},
	"in the way":          {host: "echo hunter2 >a", after: "a=1", refusal: "in the way"},
	"adopted":             {host: "printf 1 >a; printf 1 >b; ln -s a c", after: "a=1 b*1 c>a", want: "a=1 b*1 c>a"},
	"file to directory":   {before: "a=1 l>a", after: "a/b/c=1 l/d=1", want: "a/b/c=1 l/d=1"},
	"directory to file":   {before: "a/b/c=1", after: "a=1", want: "a=1"},
	"Docker's directory":  {host: "mkdir a", after: "a=1", want: "a=1"},
	"directory with data": {before: "a/b/c=1", host: "printf x >a/b/d", after: "a=1", refusal: "a/b/d is not from git"},
	"file for a parent":   {host: "printf x >a", after: "a/b/c=1", refusal: "in the way"},
	"link for a file":     {before: "a=1", host: "mv a b; ln -s b a", after: "a=2", refusal: "changed both"},
	"link for a parent":   {before: "d/a=1", host: "mv d e; ln -s e d", after: "d/a=2", refusal: "in the way"},
	"link, new file":      {host: "mkdir e; ln -s e d", after: "d/a=2", refusal: "in the way"},
	"link, deleted file":  {before: "d/a=1", host: "mv d e; ln -s e d", want: "d>e e/a=1"},
	"link, same file":     {before: "d/a=1", host: "mv d e; ln -s e d", after: "d/a=1", want: "d>e e/a=1", kept: "d/a"},
	"FIFO":                {before: "a=1", host: "rm a; mkfifo a", after: "a=1", want: "a|", kept: "a"},
	"hard links":          {before: "a=1 b=1", host: "ln a c; ln b d", after: "a=2 b*1", want: "a=2 b*1 c=1 d=1"},
}

func TestUpdateChangesOnlyItsOwnFiles(t *testing.T) {
	for name, c := range updates {
		t.Run(name, func(t *testing.T) {
			d := deployed(t, c.before)
			shell(t, d.Path, c.host)
			before := describe(t, d.Path)
			from, want := version(t, c.after)

			preview, err := d.Check(want, nil)
			equal(t, before, describe(t, d.Path))
			if c.refusal != "" {
				refused(t, err, c.refusal)
				refused(t, d.Update(from, want), c.refusal)
				equal(t, before, describe(t, d.Path))
				return
			}

			check(t, err)
			equal(t, c.kept, strings.Join(preview.Kept, " "))
			check(t, d.Update(from, want))
			check(t, d.Update(from+"/not-needed-again", want))
			equal(t, c.want, describe(t, d.Path))
		})
	}
}

func TestChangedComposeFileIsRefused(t *testing.T) {
	const tree = "compose.yaml>real.yaml real.yaml=1"
	d := deployed(t, tree)
	shell(t, d.Path, "echo hunter2 >real.yaml")

	_, want := version(t, tree)
	for name := range want {
		_, err := d.Check(want, []string{name})
		refused(t, err, "real.yaml was changed on this host")
	}
}

func TestPermissionsAndDirectoriesStay(t *testing.T) {
	d := deployed(t, "a=1 b=1 c*1 d/e=1 f=1")
	shell(t, d.Path, `[ "$(id -u)" != 0 ] || chown 70:71 a; chmod 640 a b; chmod 750 c; chmod 4755 f`)
	const identity = "stat -c %u:%g a; stat -c %i d"
	before := shell(t, d.Path, identity)

	check(t, d.Update(version(t, "a=2 b*2 c=1 f=2 g/h=1")))
	equal(t, before, shell(t, d.Path, identity))
	equal(t, "640 750 640 755 755 644 755 755 600", shell(t, d.Path, "stat --printf '%a ' a b c f g g/h . .. "+d.Inventory))
}

// interrupt runs the first steps of an update, and returns the others.
func interrupt(t *testing.T, d Dir, tree string, done int) []func() error {
	t.Helper()
	u, err := d.beginUpdate(version(t, tree))
	check(t, err)
	t.Cleanup(func() { u.dir.Close() })

	steps := u.steps()
	done = min(done, len(steps))
	for _, step := range steps[:done] {
		check(t, step())
	}
	return steps[done:]
}

func TestUpdateCanBeKilledAtEachStep(t *testing.T) {
	trees := []string{"a=1 b/c=1 d=1 e=1 f/g=1", "a=2 b=2 d/x=2 e*1 f/g>a", "a=3 b/y=3 e=3 f=3"}
	for _, next := range trees {
		for done, left := 0, 1; left > 0; done++ {
			d := deployed(t, trees[0])
			build(t, d.Path, "z=data")
			left = len(interrupt(t, d, trees[1], done))
			interrupt(t, d, next, done/2)

			check(t, d.Update(version(t, next)))
			equal(t, next+" z=data", describe(t, d.Path))
		}
	}
}

func TestChangesDuringAnUpdateSurvive(t *testing.T) {
	for change, want := range map[string]string{
		"printf x >d/changed": "d/changed=x",
		"printf x >d/deleted": "d/deleted=x",
		"printf x >d/new":     "d/new=x",
		"mv d e; ln -s e d":   "e/changed=1 e/deleted=1",
	} {
		d := deployed(t, "d/changed=1 d/deleted=1")
		rest := interrupt(t, d, "d/changed=2 d/new=2", 3)
		shell(t, d.Path, change)

		for len(rest) > 0 && rest[0]() == nil {
			rest = rest[1:]
		}
		if got := describe(t, d.Path); len(rest) == 0 || !strings.Contains(got, want) {
			t.Errorf("%s: %d steps were left, and the directory has %s", change, len(rest), got)
		}
	}
}

func TestFailedWriteChangesNothing(t *testing.T) {
	d := deployed(t, "a=1 b=1 c=1")
	from, want := version(t, "a=2 c=2")
	shell(t, from, "printf 3 >c")
	equal(t, true, errors.Is(d.Update(from, want), errDiffers))
	equal(t, "a=1 b=1 c=1", describe(t, d.Path))

	check(t, d.Update(version(t, "a=4")))
	equal(t, "a=4", describe(t, d.Path))
}

func TestInventoryVersions(t *testing.T) {
	d := deployed(t, "a=")
	build(t, d.Path, "a= b= c= data=1")
	for content, what := range map[string]string{`{"version":2,"files":[]}`: "newer release", `{"vers`: "damaged"} {
		check(t, os.WriteFile(d.Inventory, []byte(content), 0o600))
		refused(t, d.Update(version(t, "")), what)
	}

	const empty = `{"id":"e69de29bb2d1d6434b8b29ae775ad8c2e48c5391","mode":420}`
	check(t, os.WriteFile(d.Inventory, []byte(`{"version":1,"files":{"a":`+empty+`},"pending":{"b":`+empty+`},"temporary":["c"]}`), 0o600))
	check(t, d.Update(version(t, "")))
	equal(t, "data=1", describe(t, d.Path))
}

func TestPathMayBeALink(t *testing.T) {
	d := deployed(t, "a=1")
	shell(t, d.Path+"/..", "mv shop disk; ln -s disk shop")
	check(t, d.Update(version(t, "a=2")))
	equal(t, "disk/a=2 shop>disk", describe(t, strings.TrimSuffix(d.Path, "/shop")))

	shell(t, d.Path+"/..", "mv disk unmounted")
	_, err := d.Check(nil, nil)
	refused(t, err, "is missing")
}

func TestReadFile(t *testing.T) {
	d := deployed(t, "d/env=hunter2 link>d/env via>d")
	shell(t, d.Path, "mkfifo fifo; truncate -s 1025K large")

	content, err := d.ReadFile("./d/env")
	check(t, err)
	equal(t, "hunter2", string(content))

	for name, what := range map[string]string{
		"link": "symbolic link", "via/env": "symbolic link", "fifo": "regular", "d": "regular", "large": "1 MiB", "../a": "not below",
	} {
		_, err := d.ReadFile(name)
		refused(t, err, what)
	}
	for _, name := range []string{"none", "none/env", "d/env/env"} {
		_, err := d.ReadFile(name)
		equal(t, true, errors.Is(err, fs.ErrNotExist))
	}
}
