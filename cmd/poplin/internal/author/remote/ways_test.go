package remote

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWaysTo(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	for name, script := range map[string]string{
		"ssh-keygen": `case $3 in named | 192.0.2.2 | '[moved]:2222') ;; *) exit 1 ;; esac`,
		"ssh": `printf 'hostname %s\nuser ada\nport 22\nuserknownhostsfile /a /b\n' "$4"
			case $4 in
			root@alpha) printf 'user root\nport 2222\nidentityfile ~/my key\n' ;;
			set) printf 'hostname set.example.com\nuser bob\nidentityfile ~/other\n' ;;
			esac`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	const login = `-l root -o IdentityFile="~/my key"`
	for node, want := range map[Node]string{
		{Name: "set"}:                         "set []",
		{Name: "new"}:                         "new [-o THROUGH " + login + "]",
		{Name: "named", Address: "192.0.2.2"}: "named [-o THROUGH " + login + "], named [" + login + "]",
		{Name: "new", Address: "192.0.2.2"}:   "192.0.2.2 [-o THROUGH " + login + "], 192.0.2.2 [" + login + "]",
		{Name: "moved"}:                       "moved [-o THROUGH " + login + " -p 2222], moved [" + login + " -p 2222]",
	} {
		var got []string
		for _, way := range (Host{Destination: "root@alpha"}).WaysTo(t.Context(), node) {
			for i, option := range way.Options {
				isLogin := strings.HasPrefix(option, "ProxyCommand='ssh' ")
				if isLogin && strings.Contains(option, "root@alpha") && strings.Contains(option, "%p") {
					way.Options[i] = "THROUGH"
				}
			}
			got = append(got, fmt.Sprint(way.Destination, " ", way.Options))
		}

		if strings.Join(got, ", ") != want {
			t.Errorf("%v: got %q, want %q", node, got, want)
		}
	}
}
