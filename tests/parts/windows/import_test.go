package windows

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

const polluxBinary = "../../../bin/pollux"

// files reads all files of a partition, by their paths in lower case.
func files(t *testing.T, disk string, at int) map[string]string {
	t.Helper()
	all, offset := map[string]string{}, strconv.Itoa(at)
	for _, m := range regexp.MustCompile(`(?m)^r/r ([\d-]+):\t([^$].*)$`).FindAllStringSubmatch(run(t, "", "fls", "-r", "-p", "-u", "-o", offset, disk), -1) {
		name := strings.ToLower(m[2])
		if _, twice := all[name]; twice {
			t.Errorf("two files are %s for Windows", name)
		}
		all[name] = run(t, "", "icat", "-o", offset, disk, m[1])
	}
	return all
}

// registry reads the values of a hive: "TYPE,data" by their paths in lower case.
func registry(t *testing.T, hive string) map[string]string {
	t.Helper()
	if hive[4:8] != hive[8:12] {
		t.Error("Windows would look for the rest of the hive in its logs")
	}
	all := map[string]string{}
	for line := range strings.Lines(run(t, "", "reglookup", "-H", put(t, filepath.Join(t.TempDir(), "hive"), hive))) {
		if f := strings.Split(line, ","); f[1] != "KEY" {
			if _, twice := all[strings.ToLower(f[0])]; twice {
				t.Errorf("two values are %s for Windows", f[0])
			}
			all[strings.ToLower(f[0])] = f[1] + "," + strings.NewReplacer("%25", "%", "%22", `"`).Replace(f[2])
		}
	}
	return all
}

// same compares what is with what was and what should have changed. An empty text stands for something that is gone.
func same(t *testing.T, what string, is, was, changed map[string]string) {
	t.Helper()
	want := maps.Clone(was)
	for name, v := range changed {
		if want[strings.ToLower(name)] = v; v == "" {
			delete(want, strings.ToLower(name))
		}
	}
	for name, v := range is {
		if w, ok := want[name]; !ok || v != w {
			t.Errorf("%s: %s is %.200q, not %.200q", what, name, v, w)
		}
	}
	for name := range want {
		if _, ok := is[name]; !ok {
			t.Errorf("%s: %s is missing", what, name)
		}
	}
}

const (
	systemHive   = "windows/system32/config/system"
	softwareHive = "windows/system32/config/software"
	script       = "windows/setup/pollux-drivers.cmd"
)

// outcome is what an import should make of a disk.
type outcome struct {
	release string            // whose drivers it has
	image   string            // the file of viostor's service, where the disk had one
	system  map[string]string // other changes of that hive
}

// check compares every file and every value of a disk before and after.
func (o outcome) check(t *testing.T, p phony, before, after string) {
	t.Helper()
	was, is := files(t, before, windowsAt), files(t, after, windowsAt)
	added := map[string]string{systemHive: is[systemHive], softwareHive: is[softwareHive], script: is[script], "windows/setup/netkvmp.exe": "NetKVM/" + o.release + "/amd64/netkvmp.exe" + whql}
	added["windows/setup/"+library] = library
	for folder, name := range map[string]string{"viostor": "viostor", "NetKVM": "netkvm", "vioserial": "vioser"} {
		for _, kind := range []string{".inf", ".cat", ".sys"} {
			added["windows/setup/"+name+kind] = folder + "/" + o.release + "/amd64/" + name + kind + whql
		}
		if !strings.Contains(is[script], `pnputil.exe" -i -a `+name+".inf ") {
			t.Errorf("the first start does not install %s:\n%s", name, is[script])
		}
	}
	if strings.Contains(is[script], "balloon") || strings.Count(is[script], "\n") != strings.Count(is[script], "\r\n") {
		t.Errorf("the script is %q", is[script])
	}
	if o.image == "" {
		o.image, added["windows/system32/drivers/viostor.sys"] = `System32\drivers\viostor.sys`, "viostor/"+o.release+"/amd64/viostor.sys"+whql
	}
	same(t, "C:", is, was, added)

	const (
		device = "/PCI/VEN_1AF4&DEV_1042&REV_01"
		inf    = "/DriverDatabase/DriverInfFiles/pollux-viostor.inf"
		pack   = "/DriverDatabase/DriverPackages/pollux-viostor.inf_amd64"
	)
	services := fmt.Sprintf("/ControlSet%03d/Services", max(p.set, 1))
	values := map[string]string{
		services + "/viostor/Type":                      "DWORD,0x00000001",
		services + "/viostor/Start":                     "DWORD,0x00000000",
		services + "/viostor/ErrorControl":              "DWORD,0x00000001",
		services + "/viostor/Group":                     "SZ,SCSI miniport",
		services + "/viostor/ImagePath":                 "EXPAND_SZ," + o.image,
		services + "/viostor/Parameters/BusType":        "DWORD,0x00000001",
		services + "/viostor/Parameters/PnpInterface/5": "DWORD,0x00000001",

		"/DriverDatabase/DeviceIds" + device + "/pollux-viostor.inf": "BINARY,%01%FF%00%00",
		inf + "/":               "MULTI_SZ,pollux-viostor.inf_amd64",
		inf + "/Active":         "SZ,pollux-viostor.inf_amd64",
		inf + "/Configurations": "MULTI_SZ,viostor_boot",
		pack + "/Version":       "BINARY,%00%FF%09%00%00%00%00%00{%E96M%%E3%CE%11%BF%C1%08%00+%E1%03%18" + strings.Repeat("%00", 24),
		pack + "/Descriptors" + device + "/Configuration": "SZ,viostor_boot",
		pack + "/Configurations/viostor_boot/Service":     "SZ,viostor",
		pack + "/Configurations/viostor_boot/ConfigFlags": "DWORD,0x00000000",

		services + "/pollux-drivers/Type":         "DWORD,0x00000010",
		services + "/pollux-drivers/Start":        "DWORD,0x00000002",
		services + "/pollux-drivers/ErrorControl": "DWORD,0x00000000",
		services + "/pollux-drivers/ObjectName":   "SZ,LocalSystem",
		services + "/pollux-drivers/ImagePath":    `EXPAND_SZ,%SystemRoot%\System32\cmd.exe /c start "" %SystemRoot%\System32\cmd.exe /c %SystemRoot%\Setup\pollux-drivers.cmd`,
	}
	maps.Copy(values, o.system)
	same(t, "SYSTEM", registry(t, is[systemHive]), registry(t, was[systemHive]), values)
	same(t, "SOFTWARE", registry(t, is[softwareHive]), registry(t, was[softwareHive]),
		map[string]string{"/Microsoft/Windows/CurrentVersion/DevicePath": "EXPAND_SZ," + devicePath + `;%SystemRoot%\Setup`})

	old, now := get(t, before), get(t, after)
	untouched := [][2]int{{0, efiAt}, {recoveryAt, windowsAt}, {windowsAt + windowsSectors, len(old) / 512}}
	if slices.Equal(p.loaders, []string{windowsLoader}) {
		same(t, "EFI", files(t, after, efiAt), files(t, before, efiAt), map[string]string{defaultLoader: windowsLoader})
	} else {
		untouched = append(untouched, [2]int{efiAt, recoveryAt})
	}
	for _, u := range untouched {
		if !bytes.Equal(old[u[0]*512:u[1]*512], now[u[0]*512:u[1]*512]) {
			t.Errorf("sectors %d to %d have changed", u[0], u[1])
		}
	}
	volume := put(t, filepath.Join(t.TempDir(), "volume"), string(now[windowsAt*512:][:windowsSectors*512]))
	run(t, "", "ntfsresize", "--info", "--no-progress-bar", volume) // fails where it is dirty, or clusters are lost or have two owners
	// The system and administrators may do everything, users read and run.
	const rights = "S-1-5-32-544 S-1-5-18 0x1f01ff S-1-5-18 0x1f01ff S-1-5-32-544 0x1200a9 S-1-5-32-545 "
	for _, file := range []string{"/pollux-drivers.cmd", "/netkvm.sys"} {
		auditOutput, got := run(t, "", "ntfssecaudit", "-vv", volume, "/"+p.spelled("Windows/Setup")+file), ""
		for _, m := range regexp.MustCompile(`(?:dec|Acc rgts) (\S+)`).FindAllStringSubmatch(auditOutput, -1) {
			got += m[1] + " "
		}
		if got != rights || !strings.Contains(auditOutput, "No errors") {
			t.Errorf("the rights of %s:\n%s", file, auditOutput)
		}
	}
}

// pollux returns a command's whole output, and its exit code.
func pollux(t *testing.T, args ...string) (string, int) {
	t.Helper()
	cmd := exec.Command(polluxBinary, args...)
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// importDisk imports an image, which must stay as it is.
func importDisk(t *testing.T, iso, image string) (target, auditOutput string, code int) {
	t.Helper()
	target, before := filepath.Join(t.TempDir(), "disk0.raw"), get(t, image)
	auditOutput, code = pollux(t, "disk", "import", image, target, "--virtio-win", iso)
	if !bytes.Equal(get(t, image), before) {
		t.Error("the image has changed")
	}
	return target, auditOutput, code
}

func TestDriversAreWhereWindowsLooks(t *testing.T) {
	need(t)
	medium := iso(t, "2k12R2", "2k16", "2k19", "2k22", "2k25", "w10", "w11")
	const inStore = `\SystemRoot\System32\DriverStore\FileRepository\viostor.inf_amd64_1a2b\viostor.sys`
	service := func(image string) string {
		return fmt.Sprintf("[\\ControlSet001\\Services\\viostor]\n\"Start\"=dword:00000003\n\"Tag\"=dword:00000021\n\"ImagePath\"=str(2):%q\n"+
			"[\\ControlSet001\\Services\\viostor\\StartOverride]\n\"0\"=dword:00000003\n", image)
	}
	noOverride := map[string]string{"/ControlSet001/Services/viostor/StartOverride/0": ""}
	// CompactOS stores binaries in a form that ntfs-3g can't read.
	packed := func(t *testing.T, c string) {
		const overlay = "\x17\x00\x00\x80\x10\x00\x00\x00" + "\x01\x00\x00\x00\x02\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00"
		for _, file := range []string{put(t, c+"/Windows/System32/cmd.exe", "cmd"), c + "/Windows/" + strings.ReplaceAll(strings.TrimPrefix(inStore, `\SystemRoot\`), `\`, "/")} {
			must(t, unix.Setxattr(file, "system.ntfs_reparse_data", []byte(overlay), 0))
		}
	}
	for name, c := range map[string]struct {
		phony
		outcome
		wantText string
	}{
		"Server 2022, after hibernation": {
			phony{loaders: bothLoaders, files: map[string]string{"hiberfil.sys": "WAKE" + strings.Repeat("\x00", 8192)}},
			outcome{release: "2k22"}, "viostor for Windows Server 2022 was injected",
		},
		"a domain controller in capitals, MBR": {
			phony{build: "17763", product: "LanmanNT", set: 2, spell: strings.ToUpper, mbr: true, loaders: []string{windowsLoader}},
			outcome{release: "2k19"}, "boot manager was copied",
		},
		"Server 2012 R2 in small letters, BIOS, a service without its file": {
			phony{build: "9600", spell: strings.ToLower, mbr: true, system: service(inStore)},
			outcome{release: "2k12R2", system: noOverride}, "Trusted Publishers(?s).*--firmware bios",
		},
		"Server 2016 on a compressed volume": {
			phony{build: "14393", loaders: bothLoaders, compressed: true},
			outcome{release: "2k16"}, "Windows Server 2016",
		},
		"Windows 11 that has the drivers, and compresses its binaries": {
			phony{build: "22631", product: "WinNT", loaders: []string{windowsLoader}, system: service(inStore), mounted: packed,
				files: map[string]string{"Windows/System32/DriverStore/FileRepository/viostor.inf_amd64_1a2b/viostor.sys": "newer"}},
			outcome{release: "w11", image: inStore, system: noOverride}, "Windows 11 already has viostor",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			image := c.disk(t)
			target, auditOutput, code := importDisk(t, medium, image)
			if code != 0 || !regexp.MustCompile(c.wantText).MatchString(auditOutput) || !strings.Contains(auditOutput, "guest agent") {
				t.Fatalf("exit code %d: %s", code, auditOutput)
			}
			c.check(t, c.phony, image, target)
		})
	}
}

func TestRefusals(t *testing.T) {
	need(t)
	medium := iso(t, "2k19", "2k22")
	dirty := func(file string) func(*testing.T, string) {
		return func(t *testing.T, c string) {
			path := filepath.Join(c, "Windows/System32/config", file)
			b := get(t, path)
			b[4]++
			seal(b)
			put(t, path, string(b))
		}
	}
	hibernated := func(mark string) phony {
		return phony{files: map[string]string{"hiberfil.sys": mark + strings.Repeat("\x00", 8192)}}
	}
	overwritten := func(at int64, with string) phony {
		return phony{harm: func(t *testing.T, v string) { patch(t, v, at, []byte(with)) }}
	}
	for name, c := range map[string]struct {
		phony
		wantText string
	}{
		"hibernated":         {hibernated("HIBR"), "not shut down completely: it is hibernated.*powercfg /h off"},
		"Fast Startup":       {phony{harm: inUse(2, 0)}, "not shut down completely: .*Fast Startup"},
		"power cut":          {phony{harm: inUse(1, 1)}, "not shut down completely: its file system"},
		"dirty volume":       {phony{harm: func(t *testing.T, v string) { run(t, "", "ntfsfix", v) }}, "not shut down completely: its file system is marked"},
		"dirty SYSTEM":       {phony{mounted: dirty("SYSTEM")}, "not shut down completely: .*SYSTEM has unapplied changes"},
		"dirty SOFTWARE":     {phony{mounted: dirty("SOFTWARE")}, "not shut down completely: .*SOFTWARE has unapplied changes"},
		"BitLocker":          {overwritten(3, "-FVE-FS-"), "partition 3 is encrypted with BitLocker.*manage-bde -off"},
		"dynamic disk":       {phony{kind: "AF9B60A0-1431-4F62-BC68-3311714A69AD"}, "partition 3 belongs to a dynamic disk"},
		"damaged volume":     {overwritten(11, "\xff\xff\xff"), "partition 3 is unreadable.*chkdsk"},
		"damaged hive":       {phony{files: map[string]string{"Windows/System32/config/SYSTEM": "regf" + strings.Repeat("\x07", 9000)}}, `read Select in .*SYSTEM: hivexregedit failed`},
		"no Windows":         {phony{mounted: func(t *testing.T, c string) { must(t, os.RemoveAll(c+"/Windows")) }}, "no Windows installation found on the disk"},
		"32 bits":            {phony{arch: "x86"}, "is for x86"},
		"Server 2008 R2":     {phony{build: "7601"}, "older than Windows 8"},
		"newer than the ISO": {phony{build: "26100"}, "no driver netkvm for Windows Server 2025.*supports 2k19, 2k22"},
		// These show when some files have been written.
		"full": {phony{mounted: func(t *testing.T, c string) {
			if os.WriteFile(c+"/full", make([]byte, windowsSectors*512), 0o600) == nil {
				t.Fatal("it is not full")
			}
		}}, "the volume is full"},
		"a folder is missing": {phony{mounted: func(t *testing.T, c string) { must(t, os.RemoveAll(c+"/Windows/Setup")) }}, `write Windows.Setup.* its directory does not exist`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			image := c.disk(t)
			target, auditOutput, code := importDisk(t, medium, image)
			if _, err := os.Stat(target); code != 1 || !regexp.MustCompile(c.wantText).MatchString(auditOutput) || err == nil {
				t.Fatalf("exit code %d, the disk: %v: %s", code, err, auditOutput)
			}
			if kept := filepath.Join(filepath.Dir(target), ".disk0.raw.import"); !strings.Contains(auditOutput, kept) || !bytes.Equal(get(t, kept+"/disk"), get(t, image)) {
				t.Errorf("what is kept for another attempt is not the image's disk: %s", auditOutput)
			}
		})
	}
	t.Run("a partition that is cut off", func(t *testing.T) {
		image := phony{}.disk(t)
		must(t, os.Truncate(image, (windowsAt+windowsSectors-1)*512))
		if _, auditOutput, code := importDisk(t, medium, image); code != 1 || !strings.Contains(auditOutput, "partition 3 extends beyond the end") {
			t.Errorf("exit code %d: %s", code, auditOutput)
		}
	})
	t.Run("two systems", func(t *testing.T) {
		image := phony{}.disk(t)
		patch(t, image, recoveryAt*512, get(t, ntfs(t, windowsAt-recoveryAt, func(c string) { put(t, c+"/Windows/System32/config/SYSTEM", "regf") })))
		if _, auditOutput, code := importDisk(t, medium, image); code != 1 || !strings.Contains(auditOutput, "partitions 2 and 3 both contain Windows") {
			t.Errorf("exit code %d: %s", code, auditOutput)
		}
	})
	t.Run("before anything is read", func(t *testing.T) {
		image := put(t, filepath.Join(t.TempDir(), "empty.raw"), strings.Repeat("\x00", 1<<16))
		for wrong, wantText := range map[string]string{iso(t): "not a virtio-win", image: "not a CD", t.TempDir(): "it is a directory", image + ".iso": "no such file"} {
			target, auditOutput, code := importDisk(t, wrong, image)
			if left, _ := os.ReadDir(filepath.Dir(target)); code != 1 || !strings.Contains(auditOutput, wantText) || len(left) != 0 {
				t.Errorf("exit code %d, and %v is left: %s", code, left, auditOutput)
			}
		}
	})
}

// A machine of VMware's, whose description does not know its system, becomes a guest, after one attempt with an ISO that is too old. Its disk can be imported once more.
func TestAMachineMovesIn(t *testing.T) {
	need(t)
	dir, err := os.MkdirTemp("", "px") // short: sockets have short paths
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	config := put(t, dir+"/pollux.toml", fmt.Sprintf("name = 'a'\nstate_dir = '%s/state'\nrun_dir = '%[1]s/run'\ncluster_address = %q\ngossip_address = %q\nreplication_address = '127.0.0.1'\n",
		dir, parts.Address(t), parts.Address(t)))
	t.Setenv("POLLUX_SOCKET", dir+"/run/pollux.sock")
	run(t, "", polluxBinary, "init", "--config", config)
	parts.Start(t, exec.Command(polluxBinary, "host", "--config", config))
	p := phony{build: "26100", loaders: bothLoaders}
	system, data := p.disk(t), ntfs(t, 8192, nil)
	patch(t, system, recoveryAt*512+3, []byte("-FVE-FS-"))
	run(t, "", "qemu-img", "convert", "-f", "raw", "-O", "vmdk", system, dir+"/system.vmdk")
	run(t, "", "qemu-img", "convert", "-f", "raw", "-O", "vmdk", data, dir+"/data.vmdk")
	vmx := put(t, dir+"/ehr.vmx", `guestOS = "other-64"
memSize = "256"
firmware = "efi"
scsi0:0.present = "1"
scsi0:0.fileName = "system.vmdk"
scsi0:1.present = "1"
scsi0:1.fileName = "data.vmdk"
`)
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) { // a poll
		auditOutput, code := pollux(t, "guest", "import", "ehr", vmx, "--config", config, "--hosts", "a", "--dry-run")
		if code == 0 && strings.Contains(auditOutput, "sata disks") && !strings.Contains(auditOutput, "No daemon") {
			break
		} else if time.Now().After(end) {
			t.Fatalf("exit code %d: %s", code, auditOutput)
		}
	}
	medium, disks := iso(t, "2k22", "2k25"), dir+"/state/guests/ehr/"
	move := func(iso string, more ...string) (string, int) {
		return pollux(t, append([]string{"guest", "import", "ehr", vmx, "--config", config, "--hosts", "a", "--virtio-win", iso}, more...)...)
	}
	if auditOutput, code := move(medium, "--dry-run"); code != 0 || !strings.Contains(auditOutput, "are installed on disk scsi0:0") || strings.Contains(auditOutput, "INACCESSIBLE_BOOT_DEVICE") {
		t.Errorf("a dry run, exit code %d: %s", code, auditOutput)
	}
	if auditOutput, _ := move(medium, "--dry-run", "-o", "json"); !strings.Contains(auditOutput, `"hyperv": true`) || !strings.Contains(auditOutput, `"clock": "localtime"`) {
		t.Errorf("the guest would be none for Windows: %s", auditOutput)
	}
	if err := kvm.Check(); err != nil {
		t.Skipf("needs /dev/kvm, to choose the guest's CPU: %v", err)
	}
	const anyHost = "--os=other" // not every KVM has Hyper-V's interface
	auditOutput, code := move(iso(t, "2k22"), anyHost)
	left, _ := filepath.Glob(disks + "*")
	if _, missing := pollux(t, "guest", "show", "ehr"); code != 1 || !strings.Contains(auditOutput, "no driver netkvm for Windows Server 2025") || missing == 0 || !slices.Equal(left, []string{disks + ".disk0.raw.import"}) {
		t.Fatalf("with an old ISO, exit code %d, and there is %v: %s", code, left, auditOutput)
	}
	if auditOutput, code := move(medium, anyHost); code != 0 || !regexp.MustCompile(`CHANGED OR OMITTED .*\ndisk driver +viostor for Windows Server 2025(?s).*partition 2 is encrypted`).MatchString(auditOutput) {
		t.Fatalf("exit code %d: %s", code, auditOutput)
	}
	run(t, "", polluxBinary, "guest", "show", "ehr")
	outcome{release: "2k25"}.check(t, p, system, disks+"disk0.raw")
	if !bytes.Equal(get(t, disks+"disk1.raw"), get(t, data)) {
		t.Error("the second disk has changed")
	}
	if auditOutput, code := pollux(t, "guest", "import", "copy", vmx, "--config", config, "--hosts", "a", "--virtio-win", medium, anyHost, "-o", "json"); code != 0 || !strings.Contains(auditOutput, `"what": "first boot"`) {
		t.Errorf("for a script, exit code %d: %s", code, auditOutput)
	}
	again, auditOutput, code := importDisk(t, medium, disks+"disk0.raw")
	if code != 0 || !strings.Contains(auditOutput, "already has viostor") {
		t.Fatalf("once more, exit code %d: %s", code, auditOutput)
	}
	outcome{release: "2k25"}.check(t, p, system, again)
}

// The daemon's importer injects drivers from inside its sandbox.
func TestDriversForAnUpload(t *testing.T) {
	need(t)
	p, dir := phony{build: "26100", loaders: bothLoaders}, t.TempDir()
	system := p.disk(t)
	job := images.ImportJob{
		Options: images.ImportOptions{MemoryBytes: 1 << 30}, File: dir + "/system.vmdk", DriverFile: iso(t, "2k25"), Target: dir + "/disks",
	}
	run(t, "", "qemu-img", "convert", "-f", "raw", "-O", "vmdk", system, job.File)
	input, err := json.Marshal(job)
	must(t, err)
	if reports := run(t, string(input), polluxBinary, images.ImportCommand); strings.Contains(reports, `"error"`) {
		t.Fatal(reports)
	}
	outcome{release: "2k25"}.check(t, p, system, job.Target+"/disk0.raw")
}
