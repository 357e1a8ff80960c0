package cli

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"os"

	"github.com/spf13/cobra"
)

// keySize is the size of a gossip key in bytes: AES-256.
const keySize = 32

func newKeyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "key",
		Short:   "Manage the gossip key",
		Example: "  poplin key new " + defaultKeyFile,
		Args:    cobra.NoArgs,
	}
	c.AddCommand(&cobra.Command{
		Use:   "new [FILE]",
		Short: "Create a gossip key",
		Long: `Create a gossip key: 32 random bytes, encoded as one line of base64. With FILE,
write it to a new file that only root can read. An existing file is not
overwritten. Without FILE, print it.

All nodes need the same key file. Whoever can read it can join the cluster.

To replace the key while the nodes run:
  1. Add the new key as the last line of the file on every node.
  2. Move it to the first line on every node. The first key encrypts.
  3. Remove the old key on every node.`,
		Example: `  poplin key new ` + defaultKeyFile + `
  scp -p ` + defaultKeyFile + ` root@node-2:` + defaultKeyFile,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				_, err := c.OutOrStdout().Write(newKey())
				return withCode(exitRuntime, err)
			}
			return withCode(exitRuntime, createFile(args[0], newKey(), 0o600))
		},
	})
	return c
}

// newKey returns a line for the key file.
func newKey() []byte {
	var key [keySize]byte
	_, _ = rand.Read(key[:]) // never fails (crypto/rand, Go 1.24)
	return append(base64.StdEncoding.AppendEncode(nil, key[:]), '\n')
}

// createFile writes a file that must not exist yet.
func createFile(path string, content []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
