package compose

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func TestReadLayout(t *testing.T) {
	type files = map[string]string
	const override = "compose.override.yaml"

	db := func(mounts string) string { return "services: {db: {volumes: [" + mounts + "]}}\n" }
	volume := func(definition string) string { return db("v:/d") + "volumes: {v: " + definition + "}" }

	// A question mark stands for a mount that a host may not have in this form.
	for _, c := range []struct {
		name, main string
		others     files
		want       string
	}{
		{"kinds", db("./a:/a, /b/:/b:ro, ~/c:/c, /d/"), nil,
			"db path:/srv/poplin/shop/a /a; db path:/b /b ro; db path:/root/c /c; db anonymous:shop/db:/d /d"},
		{"no data", db("/var/run/docker.sock:/a, ./b.sock:/b, /etc/localtime:/c, {type: tmpfs, target: /d}"), nil, ""},
		{"long syntax", db("{type: bind, source: a, target: /a, read_only: true}, {type: volume, target: /b}"), nil,
			"db path:/srv/poplin/shop/a /a ro; db anonymous:shop/db:/b /b"},
		{"subpath", db("{type: volume, source: v, target: /d, volume: {subpath: x}}") + "volumes: {v: }", nil, "db volume:shop_v /d x"},
		{"name", volume("{name: pg}"), nil, "db volume:pg /d"},
		{"external", volume("{external: true}"), nil, "db volume:v /d external"},
		{"older external", volume("{external: {name: pg}}"), nil, "db volume:pg /d external"},
		{"bind", volume("{driver_opts: {o: bind, type: none, device: '${PWD}/a'}}"), nil, "db path:/srv/poplin/shop/a /d"},
		{"memory", volume("{driver_opts: {type: tmpfs, device: tmpfs}}"), nil, ""},
		{"driver", volume("{driver: rclone}"), nil, "db volume:shop_v /d remote"},
		{"project's name", volume("{name: '${COMPOSE_PROJECT_NAME}-pg'}"), nil, "db volume:shop-pg /d"},
		{"default", volume("{name: '${V:-pg}'}"), nil, "db volume:pg /d ?"},
		{"condition", volume("{name: 'pg${V:+2}'}"), nil, "db volume:pg /d ?"},
		{"default with a .env", volume("{name: '${V:-pg}'}"), files{".env": ""}, "db volume:pg /d"},
		{".env", volume("{name: '${V:-pg}'}"), files{".env": "V=${COMPOSE_PROJECT_NAME}2"}, "db volume:shop2 /d"},
		{"unknown variable", db("'${DATA:?set it}/a:/d'"), nil, "db path:${DATA}/a /d ?"},
		{"merged volume", volume("{driver_opts: {o: bind, device: /a}}"), files{override: "volumes: {v: {driver_opts: {device: /b}}}"},
			"db path:/b /d"},
		{"reset name", volume("{name: pg}"), files{override: "volumes: {v: {name: !reset null}}"}, "db volume:shop_v /d"},
		{"replaced volume", volume("{name: pg}"), files{override: "volumes: {v: !override {external: true}}"}, "db volume:v /d external"},
		{"replaced mount", db("/a:/d, /a:/e"), files{override: db("/b:/d/, {type: tmpfs, target: /e}")}, "db path:/b /d"},
		{"reset service", db("/a:/d"), files{override: "services: {db: !reset null}"}, ""},
		{"replaced service", db("/a:/d"), files{override: "services: {db: !override {volumes: [/b:/e]}}"}, "db path:/b /e"},
		{"include", "include: [a/c.yml]", files{"a/c.yml": db("'./${D}:/a', v:/d") + "volumes: {v: {}}", "a/.env": "D=x"},
			"db path:/srv/poplin/shop/a/x /a; db volume:shop_v /d"},
		{"extends", "services: {pg: {extends: {file: a/c.yml, service: db}}}\nvolumes: {v: {}}",
			files{"a/c.yml": db("./x:/a, v:/d") + "volumes: {v: {name: unused}}"}, "pg path:/srv/poplin/shop/a/x /a; pg volume:shop_v /d"},
		{"profiles", "services: {a: {profiles: [a], volumes: [/a:/d]}, b: {profiles: [b], volumes: [/b:/d]}}",
			files{".env": "COMPOSE_PROFILES=b"}, "b path:/b /d"},
		{"volumes_from", "services: {a: {volumes: [/d]}, b: {volumes_from: ['a:ro', 'container:x']}, c: {volumes_from: [a, c]}}", nil,
			"a anonymous:shop/a:/d /d; b anonymous:shop/a:/d /d ro; c anonymous:shop/a:/d /d"},
		{"invalid override", db("/a:/d"), files{override: "["}, ""},
	} {
		read := func(name string) ([]byte, error) {
			if name == "dir/compose.yaml" {
				return []byte(c.main), nil
			}
			if content, ok := c.others[strings.TrimPrefix(name, "dir/")]; ok {
				return []byte(content), nil
			}
			return nil, fs.ErrNotExist
		}

		l := ReadLayout(&schema.Project{Path: "dir", ComposeName: "shop"}, read)
		if got := strings.Join(lists.Map(l.Mounts, l.describe), "; "); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func (l Layout) describe(m places.Mount) string {
	text := strings.TrimSpace(fmt.Sprintf("%s %s %s %s", m.Service, m.Place, m.Target, m.Subpath))
	for i, has := range []bool{m.ReadOnly, m.External, m.Remote, l.origins[m].isGuess} {
		if has {
			text += []string{" ro", " external", " remote", " ?"}[i]
		}
	}
	return text
}
