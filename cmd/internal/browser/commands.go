package browser

import (
	"encoding/json"
	"errors"
	"fmt"
)

// params has the parameters of all commands that this package sends.
type params struct {
	URL      string `json:"url,omitempty"`
	TargetID string `json:"targetId,omitempty"`
	Flatten  bool   `json:"flatten,omitempty"`

	Expression    string `json:"expression,omitempty"`
	AwaitPromise  bool   `json:"awaitPromise,omitempty"`
	ReturnByValue bool   `json:"returnByValue,omitempty"`

	Type    string `json:"type,omitempty"`
	Key     string `json:"key,omitempty"`
	KeyCode int    `json:"windowsVirtualKeyCode,omitempty"`
	Text    string `json:"text,omitempty"`

	*Screen
	Features []feature `json:"features,omitempty"`
}

type feature struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Screen is the device that the tab imitates.
type Screen struct {
	Width    int  `json:"width"`
	Height   int  `json:"height"`
	Scale    int  `json:"deviceScaleFactor"` // 0: the browser's own
	IsMobile bool `json:"mobile"`
	IsDark   bool `json:"-"`
}

// Open loads a page, and does not wait for its scripts.
func (t *Tab) Open(url string) error {
	result, err := t.call[struct{ ErrorText string }]("Page.navigate", params{URL: url})
	if err == nil && result.ErrorText != "" {
		return fmt.Errorf("open %s: %s", url, result.ErrorText)
	}
	return err
}

// Evaluate returns the value of a JavaScript expression, or of the promise that it returns.
func (t *Tab) Evaluate[Value any](expression string) (Value, error) {
	reply, err := t.call[struct {
		Result           struct{ Value Value }
		ExceptionDetails json.RawMessage
	}]("Runtime.evaluate", params{Expression: expression, AwaitPromise: true, ReturnByValue: true})

	if reply.ExceptionDetails != nil {
		err = fmt.Errorf("%s: %s", expression, reply.ExceptionDetails)
	}
	return reply.Result.Value, err
}

// Press presses a key: a character, Tab or Enter.
func (t *Tab) Press(key string) error {
	down := params{Type: "keyDown", Key: key, Text: key}
	switch key {
	case "Tab":
		down.KeyCode, down.Text = '\t', ""
	case "Enter":
		down.KeyCode, down.Text = '\r', "\r"
	}

	up := params{Type: "keyUp", Key: key, KeyCode: down.KeyCode}
	return errors.Join(t.do("Input.dispatchKeyEvent", down), t.do("Input.dispatchKeyEvent", up))
}

// Imitate sets the size and the colour scheme of the screen.
func (t *Tab) Imitate(s Screen) error {
	scheme := feature{"prefers-color-scheme", "light"}
	if s.IsDark {
		scheme.Value = "dark"
	}

	return errors.Join(
		t.do("Emulation.setDeviceMetricsOverride", params{Screen: &s}),
		t.do("Emulation.setEmulatedMedia", params{Features: []feature{scheme}}),
	)
}

// Screenshot returns the screen as a PNG file.
func (t *Tab) Screenshot() ([]byte, error) {
	reply, err := t.call[struct{ Data []byte }]("Page.captureScreenshot", params{})
	return reply.Data, err
}

// Console returns the messages, errors and dialogs of the tab so far.
func (t *Tab) Console() ([]string, error) {
	_, err := t.Evaluate[bool]("true") // reads the events that have arrived
	return t.console, err
}
