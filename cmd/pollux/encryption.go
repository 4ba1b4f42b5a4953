package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func (p *app) encryptionCommand() *cobra.Command {
	return commandGroup("encryption", "Manage the encryption of backups and memory files", `Files are encrypted in the age format. Create a recovery key, store a copy in a safe place, and enable encryption
with it. If all hosts are lost, backups can be restored only with that key. Encryption cannot be disabled again.`,
		p.newKeyCommand(),
		p.keyCommand("enable", "Enable encryption with a saved recovery key", true, (*console.Client).EnableEncryption),
		p.keyCommand("rotate", "Rotate the encryption key for new files", true, (*console.Client).RotateEncryptionKey),
		p.keyCommand("add-key", "Add recovery keys to read existing backups", false, (*console.Client).AddEncryptionKey),
		p.withOutput(&cobra.Command{
			Use: "status", Short: "Show the encryption keys and the hosts that lack them", Args: cobra.NoArgs,
			RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
				e, err := p.client().Encryption(ctx)
				return p.respond(cmd, e, err, func(w io.Writer) { showEncryption(w, e) })
			}),
		}))
}

type newKey struct {
	ID   string `json:"id"`
	File string `json:"file"`
}

func (p *app) newKeyCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use: "new-key FILE", Short: "Write a new recovery key to a file", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text := encryption.NewKey()
			keys, err := encryption.Parse(text)
			if err != nil {
				return err
			}
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, fs.ErrExist) {
				return usagef("%s already exists, and backups may depend on it: choose another file name", args[0])
			} else if err != nil {
				return err
			}
			_, err = f.WriteString(text)
			if err = errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(args[0]))); err != nil {
				return errors.Join(err, os.Remove(args[0]))
			}
			made := newKey{keys.Public()[0].ID(), args[0]}
			return p.write(cmd.OutOrStdout(), &made, func(w io.Writer) {
				fmt.Fprintf(w, "recovery key %s is in %s: store a copy outside the cluster before you use it\n", made.ID, textfmt.Text(args[0]))
			})
		},
	})
}

// keyCommand sends a key file to the daemon. A key that encrypts new files must be confirmed as saved.
func (p *app) keyCommand(name, short string, encrypts bool, send func(*console.Client, context.Context, console.EncryptionKeyRequest) (*console.Encryption, error)) *cobra.Command {
	var file string
	var yes bool
	cmd := &cobra.Command{
		Use: name + " --key-file FILE", Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" {
				return usagef("--key-file is required: a file from `pollux encryption new-key`, or - for standard input")
			}
			text, _, err := readKeyFile(cmd, file)
			if err != nil {
				return err
			}
			r := console.EncryptionKeyRequest{Key: text, Saved: encrypts, Operator: operator(), DryRun: isDryRun(cmd)}
			if encrypts && !r.DryRun {
				if err := confirmBy(cmd, yes, "the word", "saved", "a copy of the recovery key must be saved outside the cluster, or backups are lost with the hosts"); err != nil {
					return err
				}
			}
			e, err := send(p.client(), cmd.Context(), r)
			if err != nil || r.DryRun {
				return p.wouldDo(cmd, e, err, strings.ToLower(short))
			}
			return p.write(cmd.OutOrStdout(), e, func(w io.Writer) { showEncryption(w, e) })
		},
	}
	cmd.Flags().StringVar(&file, "key-file", "", "file with the recovery key, or - for standard input")
	if encrypts {
		cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the recovery key is saved in a safe place")
	}
	return p.withOutput(withDryRun(cmd))
}

func showEncryption(w io.Writer, e *console.Encryption) {
	state := "not encrypted"
	if e.Enabled {
		state = "encrypted"
	}
	fmt.Fprintln(w, "new backups, site copies and memory files are", state)
	rows := [][]string{{"KEY", "ADDED", "USE", "MISSING ON"}}
	for _, k := range e.Keys {
		use := "read only"
		if k.Current {
			use = "current"
		}
		rows = append(rows, []string{k.ID, minuteText(k.Added), use, cmp.Or(strings.Join(k.MissingOn, ","), "-")})
	}
	if len(e.Keys) > 0 {
		table(w, rows)
	}
	for _, warning := range e.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
}

func readKeyFile(cmd *cobra.Command, path string) (text string, keys encryption.Keys, err error) {
	if strings.Contains(strings.ToUpper(path), "AGE-SECRET-KEY-1") { // an error message would quote the key
		return "", keys, usagef("--key-file takes the name of a file, not the key itself")
	}
	content, err := readValue(cmd, path, "the recovery key")
	if err != nil {
		return "", keys, err
	}
	if keys, err = encryption.Parse(content); err != nil {
		return "", keys, usagef("--key-file %s: %w", path, err)
	}
	return content, keys, nil
}

// withKeys adds --key-file to a command that reads backups without a daemon, and loads the keys before it runs.
func (p *app) withKeys(cmd *cobra.Command, keys *encryption.Keys) *cobra.Command {
	file, run := cmd.Flags().String("key-file", "", "recovery keys for encrypted backups (default: this host's keys)"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if *file == "" {
			*keys = hostKeys()
		} else if _, *keys, err = readKeyFile(cmd, *file); err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}

// hostKeys returns no keys unless this is a host and the user may read them.
func hostKeys() encryption.Keys {
	cfg, err := config.Load(defaultConfig)
	if err != nil {
		return encryption.Keys{}
	}
	return encryption.ReadDir(cfg.KeysDir())
}
