package drivers

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/sandbox"
)

// volume is an NTFS file system. It takes Windows paths: relative to the root, with backslashes, and case-insensitive.
type volume struct {
	*part
	listed map[string][]string // cached directory listings
}

// find returns the exact path of a file for ntfs-3g, which is case-sensitive. If only the last element is missing, it
// returns the path at which to create the file.
func (v *volume) find(ctx context.Context, file string) (spelled string, exists bool, err error) {
	spelled = "/"
	names := strings.Split(file, `\`)
	for depth, name := range names {
		if v.listed[spelled] == nil {
			// With --force, ntfsls also reads a volume that was not shut down cleanly.
			out, err := v.box.Run(ctx, maxListing, "ntfsls", "--force", "--all", "--path", spelled, v.path)
			if err != nil {
				return "", false, err
			}
			v.listed[spelled] = strings.Split(string(out), "\n")
		}
		i := slices.IndexFunc(v.listed[spelled], func(n string) bool { return name != "" && strings.EqualFold(n, name) })
		switch {
		case i >= 0:
			spelled = path.Join(spelled, v.listed[spelled][i])
		case depth == len(names)-1:
			return path.Join(spelled, name), false, nil
		default:
			return "", false, nil
		}
	}
	return spelled, true, nil
}

func (v *volume) read(ctx context.Context, file string, limit int) (data []byte, err error) {
	spelled, exists, err := v.find(ctx, file)
	if err == nil && !exists {
		err = errors.New("file not found")
	}
	if err == nil {
		data, err = v.box.Run(ctx, limit, "ntfscat", v.path, spelled)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return data, nil
}

// write replaces a file's content, or creates the file in an existing directory. Without a mount, ntfs-3g cannot create
// directories.
func (v *volume) write(ctx context.Context, file string, content *sandbox.Draft) error {
	spelled, exists, err := v.find(ctx, file)
	if err == nil && spelled == "" {
		err = errors.New("its directory does not exist")
	}
	if err == nil {
		err = v.copy(ctx, content, spelled)
	}
	if err == nil && !exists {
		delete(v.listed, path.Dir(spelled))
		// With ntfs-3g's default permissions, any user could modify a file that Windows runs with full privileges.
		const securityDescriptor = "0x50"
		err = v.copy(ctx, readOnly(forAdministrators()), spelled, "--attribute", securityDescriptor)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	return nil
}

func (v *volume) copy(ctx context.Context, content *sandbox.Draft, to string, options ...string) error {
	from, hide := v.box.Show(content)
	defer hide()
	_, err := v.box.Run(ctx, maxListing, "ntfscp", append(options, v.path, from, to)...)
	var f *sandbox.Failure
	if errors.As(err, &f) && strings.Contains(f.Stderr, "No space left") {
		return errors.New("the volume is full: free up space in the source VM")
	}
	return err
}

func readOnly(data []byte) *sandbox.Draft {
	return sandbox.NewDraft(bytes.NewReader(data), int64(len(data)), sandbox.Limits{})
}

// forAdministrators returns a security descriptor that gives administrators and SYSTEM full access, and users read and
// execute access ([MS-DTYP], 2.4.6).
func forAdministrators() []byte {
	le := binary.LittleEndian
	sid := func(parts ...uint32) []byte {
		b := []byte{1, byte(len(parts)), 0, 0, 0, 0, 0, 5} // S-1-5-
		for _, p := range parts {
			b = le.AppendUint32(b, p)
		}
		return b
	}
	allow := func(rights uint32, who []byte) []byte {
		return append(le.AppendUint32([]byte{0, 0, byte(8 + len(who)), 0}, rights), who...)
	}
	const (
		everything, readAndRun = 0x1f01ff, 0x1200a9
		control                = 0x8004 // self-relative, DACL present
		header                 = 20
	)
	system, administrators, users := sid(18), sid(32, 544), sid(32, 545)
	entries := slices.Concat(allow(everything, system), allow(everything, administrators), allow(readAndRun, users))
	list := append([]byte{2, 0, byte(8 + len(entries)), 0, 3, 0, 0, 0}, entries...)
	b := le.AppendUint16([]byte{1, 0}, control)
	for _, at := range []int{header + len(list), header + len(list) + len(administrators), 0, header} { // owner, group, SACL, DACL
		b = le.AppendUint32(b, uint32(at))
	}
	return slices.Concat(b, list, administrators, system)
}

// notShutDown returns the error for a VM with state that is not in its files. Changing them would lose that state, or
// corrupt the volume when Windows resumes.
func notShutDown(sign string) error {
	return fmt.Errorf("the source VM was not shut down completely: %s. Start it, run `powercfg /h off` and `shutdown /s /t 0`, and import again", sign)
}

var dirtyFlag = regexp.MustCompile(`Volume Flags:.*DIRTY`)

// checkClean returns an error if the volume cannot be written safely.
func (v *volume) checkClean(ctx context.Context) error {
	const hibernated, unclean = 14, 15 // ntfs-3g.probe(8)
	_, err := v.box.Run(ctx, maxListing, "ntfs-3g.probe", "--readwrite", v.path)
	var f *sandbox.Failure
	switch failed := errors.As(err, &f); {
	case failed && f.Code == hibernated:
		return notShutDown("it is hibernated, has Fast Startup enabled, or was still running")
	case failed && f.Code == unclean:
		return notShutDown("its file system journal has unfinished changes")
	case err != nil:
		return err
	}
	info, err := v.box.Run(ctx, maxListing, "ntfsinfo", "--force", "--mft", v.path)
	if dirtyFlag.Match(info) {
		return notShutDown("its file system is marked dirty")
	}
	return err
}
