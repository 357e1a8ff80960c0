//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/itchyny/gojq"
)

// jq is a program for scripts, with the options of jq(1) that they use. It
// always sorts keys.
func jq() {
	falsy, err := newFilter(os.Args[1:]).run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "jq:", err)
		os.Exit(5)
	}
	if falsy {
		os.Exit(1)
	}
}

type filter struct {
	raw, compact, exitStatus, noInput, rawInput, fromFile bool
	names                                                 []string // of variables
	values                                                []any
	words                                                 []string // program and files
	err                                                   error
}

func newFilter(args []string) *filter {
	f := &filter{}
	named := map[string]any{}
	for args = shortFlags(args, ""); len(args) > 0; args = args[1:] {
		switch args[0] {
		case "-r":
			f.raw = true
		case "-c":
			f.compact = true
		case "-e":
			f.exitStatus = true
		case "-n":
			f.noInput = true
		case "-R":
			f.rawInput = true
		case "-f":
			f.fromFile = true
		case "-S":
		case "--arg", "--argjson", "--rawfile":
			value, err := variable(args[0], args[2])
			f.err = errors.Join(f.err, err)
			f.names, f.values = append(f.names, "$"+args[1]), append(f.values, value)
			named[args[1]] = value
			args = args[2:]
		default:
			f.words = append(f.words, args[0])
		}
	}
	f.names, f.values = append(f.names, "$ARGS"), append(f.values, any(map[string]any{"named": named}))
	return f
}

func variable(option, text string) (any, error) {
	switch option {
	case "--argjson":
		var value any
		err := json.Unmarshal([]byte(text), &value)
		return value, err
	case "--rawfile":
		content, err := os.ReadFile(text)
		return string(content), err
	}
	return text, nil
}

// run prints the results. With -e, it reports whether the last one was false or
// null.
func (f *filter) run() (falsy bool, err error) {
	if f.err != nil {
		return false, f.err
	}
	program := f.words[0]
	if f.fromFile {
		text, err := os.ReadFile(program)
		if err != nil {
			return false, err
		}
		program = string(text)
	}
	query, err := gojq.Parse(program)
	if err != nil {
		return false, err
	}
	inputs, err := f.inputs()
	if err != nil {
		return false, err
	}
	code, err := gojq.Compile(query, gojq.WithVariables(f.names), gojq.WithInputIter(inputs))
	if err != nil {
		return false, err
	}
	falsy = f.exitStatus
	for {
		var input any
		if !f.noInput {
			var ok bool
			if input, ok = inputs.Next(); !ok {
				return falsy, nil
			}
		}
		for results := code.Run(input, f.values...); ; {
			v, ok := results.Next()
			if !ok {
				break
			}
			if err, failed := v.(error); failed {
				return false, err
			}
			falsy = f.exitStatus && (v == nil || v == false)
			if err := f.print(v); err != nil {
				return false, err
			}
		}
		if f.noInput {
			return falsy, nil
		}
	}
}

// inputs reads JSON values or lines from the file, or from standard input.
func (f *filter) inputs() (gojq.Iter, error) {
	source := os.Stdin
	if len(f.words) > 1 {
		file, err := os.Open(f.words[1])
		if err != nil {
			return nil, err
		}
		source = file
	}
	var values []any
	if f.noInput && !f.rawInput {
		return gojq.NewIter[any](), nil
	}
	if f.rawInput {
		text, err := io.ReadAll(source)
		for line := range bytes.Lines(text) {
			values = append(values, string(bytes.TrimSuffix(line, []byte("\n"))))
		}
		return gojq.NewIter(values...), err
	}
	decoder := json.NewDecoder(source)
	decoder.UseNumber()
	for {
		var v any
		err := decoder.Decode(&v)
		if errors.Is(err, io.EOF) {
			return gojq.NewIter(values...), nil
		}
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}
}

func (f *filter) print(v any) error {
	if text, ok := v.(string); ok && f.raw {
		fmt.Println(text)
		return nil
	}
	text, err := gojq.Marshal(v)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	if f.compact {
		out.Write(text)
	} else if err := json.Indent(&out, text, "", "  "); err != nil {
		return err
	}
	fmt.Println(out.String())
	return nil
}
