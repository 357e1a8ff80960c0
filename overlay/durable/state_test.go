package durable_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/overlay/durable"
)

type value struct {
	Pods map[string]int `json:"pods"`
}

func TestSaveAndLoad(t *testing.T) {
	dir := t.TempDir()
	before := value{map[string]int{"db": 1}}
	if err := durable.Load(dir, durable.Addresses, &before); err != nil || len(before.Pods) != 1 {
		t.Errorf("without a file: %v, %v", before, err)
	}
	for i, save := range []func(string, durable.Name, any) error{durable.Save, durable.SaveWithoutSync} {
		want := value{map[string]int{"web": i}}
		if err := save(dir, durable.Addresses, want); err != nil {
			t.Fatal(err)
		}
		var got value
		err := durable.Load(dir, durable.Addresses, &got)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%v: %s", err, diff)
		}
	}
	checkOnlyFile(t, dir)
}

// TestLoadDamaged checks that a damaged file is an error that names the file and
// says what to do, never an empty value.
func TestLoadDamaged(t *testing.T) {
	for _, text := range []string{
		"", "{", "null", `{"version": 1}`, `{"version": -1, "data": {}}`, `{"data": {}}`, `{"version": 1, "data": {"pods": 5}}`,
	} {
		dir := t.TempDir()
		path := durable.Addresses.In(dir)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		var got value
		err := durable.Load(dir, durable.Addresses, &got)
		var damaged *durable.DamagedError
		if !errors.As(err, &damaged) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "remove it") {
			t.Errorf("%q is read as %v, %v", text, got, err)
		}
	}
}
