package places

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema/lists"
)

// layoutOf reads services such as "db SOURCE /data ro", separated by semicolons. A source is a path, a volume, or - for an anonymous one.
func layoutOf(text string) (l Layout) {
	for entry := range strings.SplitSeq(text, ";") {
		words := strings.Fields(entry)
		if l.Services = lists.AppendNew(l.Services, words[0]); len(words) == 1 {
			continue
		}

		m := Mount{Service: words[0], Target: words[2]}
		switch source := words[1]; source[0] {
		case '-':
			m.Place = AnonymousAt("shop", m.Service, m.Target)
		case '/':
			m.Place = Path.Named(source)
		default:
			m.Volume, m.Subpath, _ = strings.Cut(source, "/")
			m.Place = Volume.Named(m.Volume)
		}

		for _, word := range words[3:] {
			option, value, _ := strings.Cut(word, "=")
			switch option {
			case "ro":
				m.ReadOnly = true
			case "external":
				m.External = true
			case "implicit":
				m.Implicit = true
			case "binds":
				m.Place = Path.Named(value)
			case "at":
				m.Location = value
			case "remote":
				m.Remote = true
				m.Location = value
			}
		}
		l.Mounts = append(l.Mounts, m)
	}
	return l
}

func TestReplacements(t *testing.T) {
	for _, c := range []struct{ name, before, after, want string }{
		{"no change", "db a /d", "db a /d", ""},
		{"renamed volume", "db a /d", "db b /d", "volume:a>volume:b"},
		{"renamed path", "db /a /d", "db /ab /d", "path:/a>path:/ab"},
		{"path to volume", "db /a /d", "db a /d", "path:/a>volume:a"},
		{"subdirectory", "db /a /d", "db /a/b /d", "path:/a>path:/a/b"},
		{"parent at the same target", "db /a/b /d", "db /a /d", "path:/a/b>path:/a"},
		{"parent at the parent", "db /a/b /d/b", "db /a /d", ""},
		{"subpath", "db a /d", "db a/x /d", "volume:a>volume:a"},
		{"swapped", "db a /d; db b /e", "db b /d; db a /e", "volume:a>volume:b volume:b>volume:a"},
		{"other target", "db a /d", "db a /e", ""},
		{"other volume and target", "db a /d", "db b /e", "volume:a>volume:b"},
		{"added", "db a /d", "db a /d; db b /e", ""},
		{"removed", "db a /d; db b /e", "db a /d", ""},
		{"removed service", "db a /d; web b /d", "web b /d", ""},
		{"removed, with a volume in the image", "db a /d", "db - /d implicit", ""},
		{"read-only", "db a /d ro", "db b /d ro", ""},
		{"becomes read-only", "db a /d", "db a /d ro", ""},
		{"renamed service", "db a /d", "pg a /d", ""},
		{"renamed service that only reads", "db a /d", "pg a /e ro; pg b /f", ""},
		{"renamed service and volume", "db a /d", "pg b /d", "volume:a>volume:b"},
		{"renamed anonymous", "db - /d", "pg - /d", "anonymous:shop/db:/d>anonymous:shop/pg:/d"},
		{"anonymous gets a name", "db - /d", "db a /d", "anonymous:shop/db:/d>volume:a"},
		{"another service writes it", "db a /d; web a /d", "web a /d; cache b /c", ""},
		{"a backup reads it", "db a /d; backup a /b ro", "pg b /d; backup a /b ro", "volume:a>volume:b"},
		{"a monitor reads the host", "db /a /d; mon / /host ro", "db /b /e; mon / /host ro", "path:/a>path:/b"},
		{"link to the same files", "db /a /d at=/mnt/a", "db /b /d at=/mnt/a", ""},
		{"volume that binds the path", "db /a /d", "db v /d binds=/a", ""},
		{"renamed remote volume", "db a /d remote=nas:/a", "db b /d remote=nas:/a", ""},
	} {
		got := lists.Map(Replacements(layoutOf(c.before), layoutOf(c.after)), func(r Replacement) string {
			return string(r.Old.Place + ">" + r.New.Place)
		})
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestContested(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"db a /d", "pg a /e", true},
		{"db a /d", "db ab /d", false},
		{"db a /d", "db a /d ro", false},
		{"db a /d", "db a /d external", false},
		{"db /a /d", "db /a /d", false},
		{"db - /d", "db - /d", false},
		{"db a/x /d", "db a /d", true},
		{"db a/x /d", "db a/xy /d", false},
		{"db a /d binds=/x", "db b /d binds=/x/y", true},
		{"db a /d binds=/x", "db b /d binds=/y", false},
		{"db a /d binds=/x", "db a /d binds=/y", true},
		{"db a /d binds=/x", "db a /d", true},
		{"db a /d remote=nas:/a", "db a /d remote=nas:/a", true},
		{"db a /d remote=nas:/a", "db b /d remote=nas:/a", false},
	} {
		a, b := layoutOf(c.a).Mounts, layoutOf(c.b).Mounts
		_, forth := Contested(a, b)
		_, back := Contested(b, a)

		if forth != c.want || back != c.want {
			t.Errorf("%q and %q: got %v and %v, want %v", c.a, c.b, forth, back, c.want)
		}
	}
}

func TestMountOf(t *testing.T) {
	type options = map[string]string

	for _, c := range []struct {
		source VolumeSource
		want   Mount
	}{
		{VolumeSource{}, Mount{Place: "volume:v"}},
		{VolumeSource{Driver: "local", Options: options{"o": "size=1g"}}, Mount{Place: "volume:v"}},
		{VolumeSource{Driver: "rclone"}, Mount{Place: "volume:v", Remote: true}},
		{VolumeSource{Options: options{"o": "rw,bind", "device": "/a/"}}, Mount{Place: "path:/a"}},
		{VolumeSource{Options: options{"o": "password=x,addr=nas", "device": ":/a"}},
			Mount{Place: "volume:v", Remote: true, Location: "addr=nas :/a"}},
	} {
		c.source.Name, c.want.Volume = "v", "v"
		if got, ok := MountOf(c.source); !ok || got != c.want {
			t.Errorf("%+v: got %+v", c.source, got)
		}
	}

	if _, ok := MountOf(VolumeSource{Options: options{"type": "tmpfs", "device": "tmpfs"}}); ok {
		t.Error("a volume in memory has a mount")
	}
}

func TestIsSystemPath(t *testing.T) {
	for name, want := range map[string]bool{"/dev": true, "/var/run/docker.sock": true, "/devices": false, "/etc": false, "/": false} {
		if IsSystemPath(name) != want {
			t.Errorf("%s: want %v", name, want)
		}
	}
}

func TestWritable(t *testing.T) {
	l := layoutOf("db a /d ro; db b /e; web a /d ro; idle")
	for service, want := range map[string]Place{"db": "volume:b", "web": "", "idle": ""} {
		if m, isFound := l.Writable(service); m.Place != want || isFound != (want != "") {
			t.Errorf("%s: got %q, want %q", service, m.Place, want)
		}
	}
}

func TestIsRenameOf(t *testing.T) {
	for former, want := range map[string]bool{"db a /d": true, "db a /d ro": false, "db a /e": false, "pg a /d": false, "db": false} {
		if layoutOf("db b /d").IsRenameOf(layoutOf(former)) != want {
			t.Errorf("%s: want %v", former, want)
		}
	}
}
