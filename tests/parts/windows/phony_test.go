// Package windows imports phony Windows disks: real NTFS, FAT and hives with what an import inspects, and no Windows.
// What it writes is read back by tools that share no code with those that wrote it: The Sleuth Kit and reglookup.
package windows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tests/parts"
)

var le = binary.LittleEndian

func need(t *testing.T) {
	t.Helper()
	parts.Need(t, "ntfs-3g", "mkntfs", "hivexregedit", "xorriso", "mformat", "sfdisk", "qemu-img", "fls", "reglookup")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run returns the output of a command that must succeed.
func run(t *testing.T, stdin string, argv ...string) string {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	var complaint strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &complaint
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v: %s%s", argv, err, out, &complaint)
	}
	return string(out)
}

func put(t *testing.T, path, content string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func get(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

const library = "WdfCoInstaller01011.dll"

// iso makes one like virtio-win's. Each file has its own path as its content, and then its signature.
func iso(t *testing.T, releases ...string) string { return signedISO(t, whql, releases...) }

func signedISO(t *testing.T, signature string, releases ...string) string {
	t.Helper()
	dir := t.TempDir()
	files := []string{"virtio-win_license.txt"}
	for _, r := range releases {
		for _, arch := range []string{"amd64", "x86", "ARM64"} {
			for _, d := range [][2]string{{"viostor", "viostor"}, {"NetKVM", "netkvm"}, {"vioserial", "vioser"}, {"vioscsi", "vioscsi"}} {
				for _, kind := range []string{"inf", "cat", "sys", "pdb"} {
					files = append(files, fmt.Sprintf("%s/%s/%s/%s.%s", d[0], r, arch, d[1], kind))
				}
			}
		}
		files = append(files, "NetKVM/"+r+"/amd64/netkvmp.exe")
	}
	for _, f := range files {
		put(t, filepath.Join(dir, "tree", f), f+signature)
	}
	for _, r := range releases { // a library that several drivers share, as one file with several names
		first := put(t, filepath.Join(dir, "tree/NetKVM", r, "amd64", library), library)
		must(t, os.Link(first, filepath.Join(dir, "tree/vioserial", r, "amd64", library)))
	}
	path := filepath.Join(dir, "virtio-win.iso")
	run(t, "", "xorriso", "-as", "mkisofs", "-quiet", "-J", "-r", "--hardlinks", "-o", path, filepath.Join(dir, "tree"))
	must(t, os.Chmod(path, 0o600))
	return path
}

// seal sets the checksum of a hive's first block.
func seal(hive []byte) {
	sum := uint32(0)
	for at := 0; at < 508; at += 4 {
		sum ^= le.Uint32(hive[at:])
	}
	le.PutUint32(hive[508:], sum)
}

// emptyHive has a root key and its security descriptor.
func emptyHive() []byte {
	const bin, root, security, free, none = 4096, 0x20, 0x78, 0xa8, 0xffffffff
	b := make([]byte, 2*bin)
	for at, text := range map[int]string{0: "regf", bin: "hbin", bin + root + 4: "nk\x2c", bin + root + 0x50: "ROOT", bin + security + 4: "sk", bin + security + 24: "\x01\x00\x00\x80"} {
		copy(b[at:], text)
	}
	for at, n := range map[int]int64{
		4: 1, 8: 1, 20: 1, 24: 5, 32: 1, 36: root, 40: bin, 44: 1, bin + 8: bin,
		bin + root: root - security, bin + root + 0x14: none, bin + root + 0x20: none, bin + root + 0x24: none, bin + root + 0x2c: none,
		bin + root + 0x30: security, bin + root + 0x34: none, bin + root + 0x4c: 4,
		bin + security: security - free, bin + security + 8: security, bin + security + 12: security, bin + security + 16: 1, bin + security + 20: 20,
		bin + free: bin - free,
	} {
		le.PutUint32(b[at:], uint32(n))
	}
	seal(b)
	return b
}

// hive makes one of a registry file. The keys above those in it are made as well.
func hive(t *testing.T, reg string) string {
	t.Helper()
	var whole strings.Builder
	for line := range strings.Lines(reg) {
		if strings.HasPrefix(line, "[") {
			for i := 2; i < len(line); i++ {
				if line[i] == '\\' {
					whole.WriteString("\n" + line[:i] + "]\n")
				}
			}
			whole.WriteString("\n")
		}
		whole.WriteString(line)
	}
	path := put(t, filepath.Join(t.TempDir(), "hive"), string(emptyHive()))
	run(t, whole.String()+"\n\n", "hivexregedit", "--merge", path)
	return string(get(t, path))
}

// phony describes a disk. What is left out is as on Server 2022.
type phony struct {
	build, product, arch string
	set                  int                 // the control set that is in use, of two
	spell                func(string) string // the case of all names
	system               string              // more of that hive
	files                map[string]string   // more on C:
	compressed           bool
	mbr                  bool
	loaders              []string                          // on the EFI partition; nil: the disk has none
	mounted              func(t *testing.T, c string)      // changes the files on C:
	harm                 func(t *testing.T, volume string) // changes its image
	kind                 string                            // the type of its partition
}

// Where the partitions begin, in sectors. Before Windows comes another NTFS, as the one for its recovery.
const (
	efiAt, recoveryAt, windowsAt = 2048, 4 * 2048, 8 * 2048
	windowsSectors               = 16 * 2048
)

const (
	windowsLoader = "EFI/Microsoft/Boot/bootmgfw.efi"
	defaultLoader = "EFI/Boot/bootx64.efi"
	devicePath    = `%SystemRoot%\inf;C:\Drivers`
)

var bothLoaders = []string{windowsLoader, defaultLoader}

func (p phony) spelled(s string) string {
	if p.spell == nil {
		return s
	}
	return p.spell(s)
}

// registry spells the names of keys and values in a registry file.
func (p phony) registry(t *testing.T, reg string) string {
	t.Helper()
	var out strings.Builder
	for line := range strings.Lines(reg) {
		name, value, has := strings.Cut(line, "=")
		if out.WriteString(p.spelled(name)); has {
			out.WriteString("=" + value)
		}
	}
	return hive(t, out.String())
}

func (p phony) content(t *testing.T) map[string]string {
	t.Helper()
	system := fmt.Sprintf(`[\Select]
"Current"=dword:%08x
[\DriverDatabase]
"Version"=dword:0a000000
[\DriverDatabase\DeviceIds\PCI\CC_010601]
"mshdc.inf"=hex:02,ff,00,00
[\DriverDatabase\DriverInfFiles]
[\DriverDatabase\DriverPackages]
`, max(p.set, 1))
	for _, set := range []string{"ControlSet001", "ControlSet002"} {
		system += fmt.Sprintf(`[\%s\Control\ProductOptions]
"ProductType"="%s"
[\%[1]s\Control\Session Manager\Environment]
"PROCESSOR_ARCHITECTURE"="%[3]s"
[\%[1]s\Services\storahci]
"Start"=dword:00000000
`, set, cmp.Or(p.product, "ServerNT"), cmp.Or(p.arch, "AMD64"))
	}
	software := fmt.Sprintf(`[\Microsoft\Windows NT\CurrentVersion]
"CurrentBuildNumber"="%s"
[\Microsoft\Windows\CurrentVersion]
"ProgramFilesDir"="C:\\Program Files"
"DevicePath"=str(2):%q
"Größe"=hex(b):01,02,03,04,05,06,07,08
`, cmp.Or(p.build, "20348"), devicePath)
	files := map[string]string{
		"Windows/System32/config/SYSTEM": p.registry(t, system+p.system), "Windows/System32/config/SOFTWARE": p.registry(t, software),
		"Windows/System32/drivers/storahci.sys": "storahci", "Windows/Setup/State/State.ini": "[State]", "Records/patients.mdf": strings.Repeat("patient", 100_000),
	}
	maps.Copy(files, p.files)
	return files
}

// ntfs creates a volume, and lets populate write to it.
func ntfs(t *testing.T, sectors int64, populate func(c string)) string {
	t.Helper()
	dir := t.TempDir()
	image, c := put(t, filepath.Join(dir, "volume"), ""), filepath.Join(dir, "c")
	must(t, os.Truncate(image, sectors*512))
	run(t, "", "mkntfs", "--quiet", "--fast", "--force", image)
	if populate == nil {
		return image
	}
	must(t, os.Mkdir(c, 0o700))
	mount := exec.Command("ntfs-3g", "-o", "no_detach", image, c)
	must(t, mount.Start())
	defer func() {
		run(t, "", "umount", c)
		must(t, mount.Wait())
	}()
	for end := time.Now().Add(time.Minute); !bytes.Contains(get(t, "/proc/self/mounts"), []byte(c)); time.Sleep(10 * time.Millisecond) { // a poll
		if time.Now().After(end) {
			t.Fatal("ntfs-3g does not mount")
		}
	}
	populate(c)
	return image
}

// disk makes the raw image.
func (p phony) disk(t *testing.T) string {
	t.Helper()
	path := put(t, filepath.Join(t.TempDir(), "system.raw"), "")
	must(t, os.Truncate(path, (windowsAt+windowsSectors+2048)*512))
	label, efi, data := "gpt", "uefi", "EBD0A0A2-B9E5-4433-87C0-68B6B72699C7"
	if p.mbr {
		label, efi, data = "dos", "ef", "7"
	}
	if p.loaders == nil {
		efi = data
	}
	run(t, fmt.Sprintf("label: %s\n%d,6144,%s\n%d,8192,%s\n%d,%d,%s\n", label, efiAt, efi, recoveryAt, data, windowsAt, windowsSectors, cmp.Or(p.kind, data)),
		"sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", path)
	if p.loaders != nil {
		tree, fat := t.TempDir(), fmt.Sprintf("%s@@%d", path, efiAt*512)
		for _, l := range p.loaders {
			put(t, filepath.Join(tree, p.spelled(l)), l)
		}
		run(t, "", "mformat", "-i", fat, "-T", "6144", "-h", "1", "-s", "32", "::")
		run(t, "", "mcopy", "-s", "-i", fat, filepath.Join(tree, p.spelled("EFI")), "::")
	}
	files := p.content(t)
	volume := ntfs(t, windowsSectors, func(c string) {
		if p.compressed { // all that is made in it
			must(t, unix.Setxattr(c, "system.ntfs_attrib", le.AppendUint32(nil, 0x800), 0))
		}
		for name, content := range files {
			put(t, filepath.Join(c, p.spelled(name)), content)
		}
		if p.mounted != nil {
			p.mounted(t, c)
		}
	})
	if p.harm != nil {
		p.harm(t, volume)
	}
	patch(t, path, recoveryAt*512, get(t, ntfs(t, 8192, nil)))
	patch(t, path, windowsAt*512, get(t, volume))
	return path
}

func patch(t *testing.T, path string, at int64, with []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = io.NewOffsetWriter(f, at).Write(with)
	must(t, err)
}

// inUse gives a volume the log of a Windows that still has it mounted. Since Windows 8 that is of version 2.0, before of 1.1.
func inUse(major, minor uint16) func(*testing.T, string) {
	return func(t *testing.T, volume string) {
		const area, client, none = 48, 48 + 64, 0xffff
		log := []byte(run(t, "", "ntfscat", "--inode", "2", volume))
		page := make([]byte, 4096)
		copy(page, "RSTR")
		bits := uint16(0)
		for n := len(log); n > 0; n >>= 1 {
			bits++
		}
		for at, n := range map[int]uint16{
			4: 30, 6: 9, 16: 4096, 20: 4096, 24: area, 26: minor, 28: major, 30: 1,
			area + 8: 1, area + 10: none, area + 16: 67 - bits, area + 20: 64 + 160, area + 22: 64, area + 36: 48, area + 38: 64, client + 16: none, client + 18: none,
		} {
			le.PutUint16(page[at:], n)
		}
		le.PutUint64(page[area+24:], uint64(len(log)))
		for end := 510; end < len(page); end += 512 {
			page[end] = 1 // the number of this write, in each sector
		}
		copy(log, page)
		copy(log[4096:], page)
		run(t, "", "ntfscp", "--inode", volume, put(t, filepath.Join(t.TempDir(), "log"), string(log)), "2")
	}
}
