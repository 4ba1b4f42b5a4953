// Package archive packs sealed logs for an auditor, and verifies such a directory without access to the cluster.
// verify.py does the same without Pollux.
//
//	manifest              the archive's ID and the SHA-256 of each other file, signed by the member that packed it
//	keys                  all keys that have signed anything here. They prove nothing: auditors bring their own
//	verify.py
//	LOG/records.jsonl     for each log, in the directory of seal.Name.Dir
//	LOG/checkpoints       its heads, the smallest first. The last one covers all records
//
// The manifest reveals changes by third parties. Changes and omissions by the packing member are revealed by the
// cosignatures, and by the heads that the other members have logged for this archive.
package archive

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
)

const (
	manifestFile = "manifest"
	keysFile     = "keys"
	scriptFile   = "verify.py"
	// manifestHead is the first line of a manifest. No log has that name, so the signature cannot pass for that of a
	// head.
	manifestHead = "pollux archive 1"
)

//go:embed verify.py
var script []byte

// Contents is the input of an archive.
type Contents struct {
	ID     string
	Signer *seal.Signer
	Keys   []seal.Key // of cosigners
	Logs   []Log
}

// Log is one log of an archive.
type Log struct {
	Key     seal.Key
	Heads   []seal.Head
	Bytes   int64 // of the records with their newlines
	Records iter.Seq2[[]byte, error]
}

// Write writes the archive as a tar file, with the manifest last.
func (c *Contents) Write(w io.Writer) error {
	t, now := tar.NewWriter(w), time.Now().Truncate(time.Second)
	manifest := manifestHead + "\n" + c.ID + "\n"
	file := func(name string, size int64, fill func(io.Writer) error) error {
		if err := t.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: now}); err != nil {
			return err
		}
		sum := sha256.New()
		out := bufio.NewWriter(io.MultiWriter(t, sum))
		if err := fill(out); err != nil {
			return err
		}
		err := out.Flush()
		manifest += fmt.Sprintf("%x  %s\n", sum.Sum(nil), name)
		return err
	}
	small := func(name string, data []byte) error {
		return file(name, int64(len(data)), func(w io.Writer) error {
			_, err := w.Write(data)
			return err
		})
	}
	keys := []string{c.Signer.String() + "\n"}
	for _, k := range c.Keys {
		keys = append(keys, k.String()+"\n")
	}
	for _, l := range c.Logs {
		keys = append(keys, l.Key.String()+"\n")
		var heads []byte
		for _, h := range l.Heads {
			heads = append(heads, h.Bytes()...)
		}
		dir := l.Heads[0].Log.Dir()
		if err := file(path.Join(dir, seal.RecordsFile), l.Bytes, l.write); err != nil {
			return err
		}
		if err := small(path.Join(dir, seal.HeadsFile), heads); err != nil {
			return err
		}
	}
	slices.Sort(keys)
	if err := errors.Join(small(keysFile, []byte(strings.Join(slices.Compact(keys), ""))), small(scriptFile, script)); err != nil {
		return err
	}
	if err := small(manifestFile, c.Signer.Sign(manifest).Bytes()); err != nil {
		return err
	}
	return t.Close()
}

func (l *Log) write(w io.Writer) error {
	for record, err := range l.Records {
		if err == nil {
			_, err = fmt.Fprintf(w, "%s\n", record)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Unpack extracts what Write has written into an existing empty directory. It creates only regular files, and nothing
// outside that directory.
func Unpack(r io.Reader, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if err != nil {
			return fmt.Errorf("the archive is incomplete: %w", err)
		}
		if err := root.MkdirAll(path.Dir(h.Name), 0o700); err != nil {
			return err
		}
		f, err := root.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, t)
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil || h.Name == manifestFile {
			return err
		}
	}
}
