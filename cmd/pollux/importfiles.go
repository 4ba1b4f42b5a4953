package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
)

// findDescription returns the only VM description in a directory, since exports are often directories. It returns any
// other path unchanged.
func findDescription(path string) (string, error) {
	if st, _ := os.Stat(path); st == nil || !st.IsDir() { // the caller reports errors when it reads the file
		return path, nil
	}
	files, err := os.ReadDir(path)
	if err != nil {
		return "", fmt.Errorf("search for a VM description: %w", err)
	}
	var found []string
	for _, f := range files {
		if slices.Contains([]string{".ova", ".ovf", ".vmx", ".xml", ".conf", ".vmcx"}, strings.ToLower(filepath.Ext(f.Name()))) {
			found = append(found, filepath.Join(path, f.Name()))
		}
	}
	hyperV, _ := filepath.Glob(filepath.Join(escapeGlob(path), "Virtual Machines", "*.vmcx")) // only a malformed pattern is an error
	if found = append(found, hyperV...); len(found) != 1 {
		return "", usagef("directory %s contains %d VM descriptions (.ova, .ovf, .vmx, .xml, .conf): specify one. %s", path, len(found), strings.Join(found, ", "))
	}
	return found[0], nil
}

// escapeGlob returns a pattern that matches only path.
func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}

// isArchive reports whether a file is an OVA, by its extension or its tar header: POSIX.1-1988 puts "ustar" at byte
// 257.
func isArchive(path string) bool {
	if strings.EqualFold(filepath.Ext(path), ".ova") {
		return true
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var magic [5]byte
	_, err = f.ReadAt(magic[:], 257)
	return err == nil && string(magic[:]) == "ustar"
}

// wrongFileHint returns advice for a file that is commonly mistaken for a description, and "" for other files.
func wrongFileHint(path string) string {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".vmdk", ".vhd", ".vhdx", ".qcow2", ".vdi", ".raw", ".img", ".iso":
		return "this is a disk image, not a VM description: convert it with `pollux disk import`, then run `pollux guest create`"
	case ".mf", ".cert", ".nvram", ".vmsd", ".vmxf", ".vmem":
		return "this is an auxiliary file of a VM: specify its description (.ovf, .vmx)"
	}
	return ""
}

func isHyperV(path string) bool {
	return slices.Contains([]string{".vmcx", ".vmrs", ".vmgs"}, strings.ToLower(filepath.Ext(path)))
}

// diskStep returns the shell command that imports one of a VM's disks.
func (o *importer) diskStep(number int, image, target string) string {
	args := []string{"pollux", "disk", "import", image, target}
	if number == 0 && o.virtioWin != "" {
		args = append(args, "--virtio-win", o.virtioWin)
	}
	return textfmt.Shell(args...)
}

// hyperVInstructions returns an error that explains how to import a VM whose description only Hyper-V can read. It
// searches for the disks in the description's directory, its parent and the sibling "Virtual Hard Disks".
func (o *importer) hyperVInstructions(ctx context.Context, name, path string) error {
	to := config.Config{}.WithDefaults()
	if o.host != nil {
		to = *o.host
	}
	var steps []string
	bios := "A generation 1 VM needs --firmware bios"
	create := []string{"pollux", "guest", "create", name, "--firmware", "uefi", "--memory", "SIZE", "--cpus", "NUMBER"}
	if o.virtioWin != "" {
		create = append(create, "--os", "windows")
	}
	for _, dir := range []string{".", "..", "../Virtual Hard Disks"} {
		for _, kind := range []string{"*.vhdx", "*.vhd"} {
			// Only a malformed pattern is an error.
			disks, _ := filepath.Glob(filepath.Join(escapeGlob(filepath.Dir(path)), dir, kind))
			for _, d := range disks {
				if err := diskimage.CheckLatest(d, diskimage.Options{}); errors.Is(err, diskimage.ErrSnapshots) || errors.Is(err, diskimage.ErrRunning) {
					return fmt.Errorf("%s: %w", d, err)
				}
				target := filepath.Join(to.GuestDir(name), fmt.Sprintf("disk%d.raw", len(steps)))
				steps = append(steps, o.diskStep(len(steps), d, target))
				size := "SIZE"
				if i, err := diskimage.Identify(ctx, d, ""); err == nil {
					size = fmt.Sprint(i.SizeBytes, ",physical-block=", cmp.Or(i.PhysicalBlock, raftstate.SectorBytes))
				}
				if boot, err := diskimage.FindBoot(ctx, d, diskimage.Options{}); err == nil && boot == diskimage.BootsNoEFI && len(steps) == 1 {
					bios = d + " has no EFI partition, so it boots with a BIOS"
					create[slices.Index(create, "--firmware")+1] = "bios"
				}
				create = append(create, "--disk", "size="+size)
			}
		}
	}
	if len(steps) == 0 {
		steps = []string{o.diskStep(0, "DISK.vhdx", filepath.Join(to.GuestDir(name), "disk0.raw"))}
		create = append(create, "--disk", "size=SIZE")
	}
	steps = append(steps, textfmt.Shell(append(create, "--net", "bridge=BRIDGE,mac=ADDRESS")...))
	return errors.New(path + ": Hyper-V configuration files cannot be imported, but the disks can. " +
		"In Hyper-V, show the VM's hardware with `Get-VM NAME | Format-List Generation, ProcessorCount, MemoryStartup` and `Get-VMNetworkAdapter NAME`. " + bios + ". Import the boot disk as disk0:\n" + strings.Join(steps, "\n"))
}
