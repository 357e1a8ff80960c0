package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clients"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/overlay/durable"
)

func newClientRekeyCommand() *cobra.Command {
	var f clientFlags
	c := &cobra.Command{
		Use:   "rekey [NAMESPACE/]NAME DIR",
		Short: "Give a client a new key, and print its file",
		Long: `Replace the key in the Pod of a WireGuard client, and print its new file. The
client keeps its labels, and so its policies. The commit revokes the former key.
Repeat --endpoint and --split-dns if the client was added with them.`,
		Example: "  poplin client rekey ada --file ada-new.conf network",
		Args:    nameAndDirectory,
		RunE:    f.rekey,
	}
	f.addKeyFlags(c)
	return c
}

// addKeyFlags adds the flags of the commands that give a client a key.
func (f *clientFlags) addKeyFlags(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.request.PublicKey, "public-key", "", "the client's own public key; the file then lacks the private one")
	flags.Var(&f.options.Endpoint, "endpoint", endpointUsage)
	flags.Var(&f.options.SplitDNS, "split-dns", splitDNSUsage)
	flags.StringVar(&f.file, "file", "", "write the client's file to this `PATH`, which must not exist, instead of printing it")
	flags.BoolVar(&f.qr, "qr", false, "print the file as a QR code for a phone")
}

// chooseKey checks the flags of addKeyFlags, and sets the public key of the request. With --public-key, it returns no private key.
func (f *clientFlags) chooseKey(c *cobra.Command, dir string) (privateKey string, err error) {
	switch hasOwnKey := f.request.PublicKey != ""; {
	case dir == "-":
		return "", errors.New("DIR must be a directory, because the Pod is written there")
	case hasOwnKey && f.qr:
		return "", errors.New("--qr needs the private key, so it cannot be used with --public-key")
	case !hasOwnKey && c.Flags().Changed("public-key"):
		return "", errors.New("--public-key is empty")
	case f.file == "" && c.Flags().Changed("file"):
		return "", errors.New("--file is empty")
	case f.options.SplitDNS != "" && f.qr:
		return "", errors.New("--split-dns is for laptops, so it cannot be used with --qr")
	case f.file != "" && f.qr:
		return "", errors.New("--qr prints to the terminal, so it cannot be used with --file")
	case hasOwnKey:
		return "", nil
	}

	if err := f.protectOutput(c, dir); err != nil {
		return "", err
	}
	privateKey, f.request.PublicKey, err = clients.NewKey()
	return privateKey, exit.With(exit.Runtime, err)
}

func (f *clientFlags) rekey(c *cobra.Command, args []string) error {
	dir := args[1]
	privateKey, err := f.chooseKey(c, dir)
	if err != nil {
		return err
	}

	files, _, pod, err := readClient(c, args)
	if err != nil {
		return err
	}

	if f.request.PublicKey == pod.ClientKey {
		return fmt.Errorf("--public-key is the key that %s has already", pod.Meta.Name)
	}

	formerKey, name := []byte(pod.ClientKey), pod.Place.File
	var edited []byte
	for i, file := range files {
		if file.Path == name && bytes.Count(file.Content, formerKey) == 1 {
			edited = bytes.Replace(file.Content, formerKey, []byte(f.request.PublicKey), 1)
			files[i].Content = edited
		}
	}
	if edited == nil {
		return fmt.Errorf("nothing was written, because %s must have the key %s exactly once, as plain UTF-8", name, formerKey)
	}

	config, err := cmdutil.ParseFiles(files)
	if err != nil {
		return fmt.Errorf("nothing was written, because the new key gives an invalid Pod: %w", err)
	}
	output, err := f.render(config, pod.Meta.Name, privateKey)
	if err != nil {
		return err
	}

	target, err := clone.EditPath(dir, name)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, target)

	// The output comes first, so that the document never has a key whose private half is lost.
	if err := f.writeOutput(c.OutOrStdout(), output); err != nil {
		return exit.With(exit.Runtime, err)
	}
	if err := durable.WriteFile(path, edited, 0o644); err != nil {
		return exit.With(exit.Runtime, err)
	}
	display.Printf(c.ErrOrStderr(), "Changed %s. Commit it to revoke the former key.\n", path)
	f.warnOfPrivateEndpoint(c.ErrOrStderr(), config.Node(pod.NodeName))
	return nil
}

// protectOutput keeps a private key away from git and from other users, if the output is a file.
func (f *clientFlags) protectOutput(c *cobra.Command, dir string) error {
	const stdout = "/proc/self/fd/1"

	if f.file != "" {
		parent, err := filepath.Abs(filepath.Dir(f.file))
		if err == nil {
			parent, err = filepath.EvalSymlinks(parent)
		}
		if err != nil {
			return fmt.Errorf("--file: %w", err)
		}
		return checkKeyPath(c, filepath.Join(parent, filepath.Base(f.file)), dir)
	}

	// Without /proc, the path of the file is unknown.
	if info, err := os.Stdout.Stat(); !cmdutil.IsLinux && err == nil && info.Mode().IsRegular() {
		return errors.New("on this system, write the private key with --file instead of a redirection")
	}

	path, _ := os.Readlink(stdout)
	if info, err := os.Stat(stdout); err != nil || !info.Mode().IsRegular() || !filepath.IsAbs(path) {
		return nil
	}

	_ = os.Chmod(stdout, 0o600) // not every file system has modes
	return checkKeyPath(c, path, dir)
}

// checkKeyPath refuses an absolute path for a private key if it is below the documents, or if `git add` would take it.
func checkKeyPath(c *cobra.Command, path, dir string) error {
	documents, _ := os.Stat(dir) // reading the documents reports the error
	isInClone := false

	for parent := filepath.Dir(path); parent != "/"; parent = filepath.Dir(parent) {
		if info, _ := os.Stat(parent); os.SameFile(info, documents) {
			return fmt.Errorf("%s would put the private key among the documents; write the output elsewhere", path)
		}
		if _, err := os.Stat(filepath.Join(parent, ".git")); err == nil {
			isInClone = true
		}
	}
	if !isInClone {
		return nil
	}

	if _, err := clone.Git(c.Context(), filepath.Dir(path), "check-ignore", "-q", "./"+filepath.Base(path)); err != nil {
		return fmt.Errorf("%s would put the private key into a git repository; write the output elsewhere, or have git ignore it", path)
	}
	return nil
}
