package filerestore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/nbdexport"
	"github.com/pollux-ha/pollux/tools/sandbox"
)

// Reader answers requests about one restore point, which it opens on demand.
type Reader struct {
	Source exports.Source

	point       *nbdexport.Point
	box         *sandbox.Box
	fish        *guestfish
	guard       *readGuard
	fileSystems map[string]fileSystem // by their names in paths
	mounted     string
}

type fileSystem struct{ device, kind string }

// Close stops the appliance and closes the point.
func (r *Reader) Close() {
	if r.fish != nil {
		r.fish.close()
	}
	if r.box != nil {
		r.box.Close()
	}
	if r.point != nil {
		r.point.Close()
	}
	*r = Reader{Source: r.Source}
}

// Answer writes the response to a request. ctx also limits the lifetime of an appliance that it starts.
func (r *Reader) Answer(ctx context.Context, q exports.FileRequest, w io.Writer) error {
	if r.guard.err() != nil { // readahead has hit damage after the last request
		r.Close()
	}
	var err error
	if r.fish == nil {
		err = r.open(ctx)
	}
	if err == nil {
		if err = r.answer(q, w); err == nil || r.fish.alive() {
			return err
		}
	}
	defer r.Close()
	if fault := r.guard.err(); fault != nil {
		return fmt.Errorf("%w (`pollux guest restore --salvage --as` recovers the rest)", fault)
	}
	return err
}

func (r *Reader) open(ctx context.Context) (err error) {
	if r.point, err = nbdexport.OpenPoint(r.Source); err != nil {
		return err
	}
	if r.box, err = sandbox.OpenForGuestfs(ctx); err != nil {
		return err
	}
	if r.fish, err = startGuestfish(ctx, r.box); err != nil {
		return err
	}
	r.guard = &readGuard{process: r.fish.cmd.Process}
	// RHEL's libguestfs mounts NTFS only for programs whose names start with "virt-".
	if _, err := r.fish.run("set-program", "virt-pollux"); err != nil {
		return err
	}
	var disks []string
	for _, name := range slices.Sorted(maps.Keys(r.point.Disks)) {
		id, ok := raftstate.ParseDiskName(name)
		if !ok { // the UEFI variable store
			continue
		}
		sector := uint32(512)
		if number := slices.Index(r.point.Spec.DiskIDs(), id); number >= 0 {
			sector, _ = r.point.Spec.Disks[number].Blocks()
		}
		file, _ := r.box.Show(sandbox.NewDraft(guardedDisk{r.point.Disks[name], r.guard}, r.point.Disks[name].Size(), sandbox.Limits{}))
		// Journals are replayed into an overlay.
		if _, err := r.fish.run("add-drive", file, "readonly:true", "format:raw", fmt.Sprint("blocksize:", sector)); err != nil {
			return err
		}
		disks = append(disks, name)
	}
	if _, err := r.fish.run("launch"); err != nil && !r.fish.alive() { // its warnings look like errors
		return fmt.Errorf("start libguestfs (check it with libguestfs-test-tool): %w", err)
	}
	return r.findFileSystems(disks)
}

var diskDevice = regexp.MustCompile(`^(/dev/sd[a-z]+)([0-9]*)$`)

// findFileSystems lists the file systems, and gives them names such as disk1, disk0p2 or GROUP-VOLUME.
func (r *Reader) findFileSystems(disks []string) error {
	devices, errDevices := r.fish.run("list-devices")
	found, err := r.fish.run("list-filesystems")
	r.fileSystems = map[string]fileSystem{}
	for line := range strings.Lines(found) {
		device, kind, _ := strings.Cut(strings.TrimSpace(line), ": ")
		name, isDevice := strings.CutPrefix(device, "/dev/") // Btrfs subvolumes are not devices, and appear as folders
		name = strings.NewReplacer("-", "--", "/", "-").Replace(name)
		if m := diskDevice.FindStringSubmatch(device); m != nil {
			if i := slices.Index(strings.Fields(devices), m[1]); i >= 0 && i < len(disks) {
				name = strings.TrimSuffix(disks[i]+"p"+m[2], "p")
			}
		}
		if isDevice && kind != "swap" {
			r.fileSystems[name] = fileSystem{device, kind}
		}
	}
	return cmp.Or(errDevices, err)
}

func (r *Reader) mount(name string) error {
	fs, exists := r.fileSystems[name]
	if !exists {
		return fmt.Errorf("there is no file system %s: list / to see them", escape(name))
	}
	if r.mounted == name {
		return nil
	}
	options := "ro" + map[string]string{"btrfs": ",subvolid=5", "vfat": ",utf8"}[fs.kind]
	r.mounted = ""
	_, errUnmount := r.fish.run("umount-all")
	if _, err := r.fish.run("mount-options", options, fs.device, "/"); cmp.Or(errUnmount, err) != nil {
		advice := "if the guest has encrypted it, use `pollux guest export --point`"
		if fs.kind == "ntfs" {
			advice = "on RHEL, install libguestfs-winsupport"
		}
		return fmt.Errorf("%s (%s) can't be mounted; %s: %w", escape(name), escape(fs.kind), advice, cmp.Or(errUnmount, err))
	}
	r.mounted = name
	return nil
}

func (r *Reader) answer(q exports.FileRequest, w io.Writer) error {
	full := path.Clean("/" + unescape(q.Path))
	if strings.ContainsRune(full, 0) {
		return errors.New("a path can't contain a null byte")
	}
	if full == "/" && q.Format == exports.List {
		return json.NewEncoder(w).Encode(r.listFileSystems())
	}
	volume, rest, _ := strings.Cut(full[1:], "/")
	if err := r.mount(volume); err != nil {
		return err
	}
	resolved, err := r.fish.run("realpath", "/"+rest)
	if err != nil {
		return fmt.Errorf("find %s; names are case-sensitive", strings.ReplaceAll(err.Error(), "realpath: ", ""))
	}
	f, err := r.stat(resolved)
	switch {
	case err != nil:
		return err
	case q.Format == exports.List:
		return r.list(w, f, unescape(q.After))
	case f.Type != hostinfo.TypeFile && f.Type != hostinfo.TypeFolder:
		return errors.New("only regular files and folders can be copied")
	case q.Format != exports.Raw:
		return r.archive(w, f, path.Base(full), q.Format)
	case f.Type == hostinfo.TypeFolder:
		return errors.New("it is a folder: request the format tar or zip")
	}
	return r.download(f, func(content io.Reader) error {
		_, err := io.Copy(w, content)
		return err
	})
}

// download passes the content of a regular file to use, and checks its length.
func (r *Reader) download(f file, use func(io.Reader) error) error {
	return r.fish.stream(func(out io.Reader) error {
		content := &io.LimitedReader{R: out, N: f.SizeBytes}
		if err := use(content); err != nil || content.N == 0 {
			return err
		}
		return io.ErrUnexpectedEOF
	}, "download", f.path, "-")
}
