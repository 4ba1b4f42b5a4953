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

// volume is an NTFS file system. Its paths are those of Windows: from the root, with backslashes, in whatever case.
type volume struct {
	*part
	listed map[string][]string // the names in the folders that have been looked at
}

// find says how a file's path is spelled for ntfs-3g, which minds the case. Where only the file itself is missing, that is the path for a new one.
func (v *volume) find(ctx context.Context, file string) (spelled string, there bool, err error) {
	spelled = "/"
	names := strings.Split(file, `\`)
	for depth, name := range names {
		if v.listed[spelled] == nil {
			// Forced, it also reads a volume that was not shut down.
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

func (v *volume) read(ctx context.Context, file string, most int) (data []byte, err error) {
	spelled, there, err := v.find(ctx, file)
	if err == nil && !there {
		err = errors.New("file not found")
	}
	if err == nil {
		data, err = v.box.Run(ctx, most, "ntfscat", v.path, spelled)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return data, nil
}

// write gives a file other content, or makes it in a folder that is there: without a mount, ntfs-3g makes no folders.
func (v *volume) write(ctx context.Context, file string, content *sandbox.Draft) error {
	spelled, there, err := v.find(ctx, file)
	if err == nil && spelled == "" {
		err = errors.New("its directory does not exist")
	}
	if err == nil {
		err = v.copy(ctx, content, spelled)
	}
	if err == nil && !there {
		delete(v.listed, path.Dir(spelled))
		// As ntfs-3g makes it, every user could change what Windows runs with all rights.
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
	if errors.As(err, &f) && strings.Contains(f.Complaint, "No space left") {
		return errors.New("the volume is full: free up space in the source VM")
	}
	return err
}

func readOnly(data []byte) *sandbox.Draft {
	return sandbox.NewDraft(bytes.NewReader(data), int64(len(data)), sandbox.Limits{})
}

// forAdministrators is the security descriptor of a file that they and the system can change, and users read ([MS-DTYP], 2.4.6).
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
		control                = 0x8004 // self-relative, with a list of who may
		header                 = 20
	)
	system, administrators, users := sid(18), sid(32, 544), sid(32, 545)
	entries := slices.Concat(allow(everything, system), allow(everything, administrators), allow(readAndRun, users))
	list := append([]byte{2, 0, byte(8 + len(entries)), 0, 3, 0, 0, 0}, entries...)
	b := le.AppendUint16([]byte{1, 0}, control)
	for _, at := range []int{header + len(list), header + len(list) + len(administrators), 0, header} { // owner, group, audits, list
		b = le.AppendUint32(b, uint32(at))
	}
	return slices.Concat(b, list, administrators, system)
}

// notShutDown refuses a machine that has more than what is in its files. Changing them would lose that, or ruin the volume when Windows goes on.
func notShutDown(sign string) error {
	return fmt.Errorf("the source VM was not shut down completely: %s. Start it, run `powercfg /h off` and `shutdown /s /t 0`, and import again", sign)
}

var dirtyFlag = regexp.MustCompile(`Volume Flags:.*DIRTY`)

// atRest says why the volume can't be written.
func (v *volume) atRest(ctx context.Context) error {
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
