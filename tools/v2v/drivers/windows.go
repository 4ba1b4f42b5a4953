package drivers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// release is a version of Windows.
type release struct {
	server bool
	build  int    // its first build
	folder string // on the ISO, in lower case
	name   string
}

// releases is sorted newest first. Older versions have no DriverDatabase.
var releases = []release{
	{true, 26100, "2k25", "Windows Server 2025"}, {true, 20348, "2k22", "Windows Server 2022"}, {true, 17763, "2k19", "Windows Server 2019"},
	{true, 14393, "2k16", "Windows Server 2016"}, {true, 9600, "2k12r2", "Windows Server 2012 R2"}, {true, 9200, "2k12", "Windows Server 2012"},
	{false, 22000, "w11", "Windows 11"}, {false, 10240, "w10", "Windows 10"}, {false, 9600, "w8.1", "Windows 8.1"}, {false, 9200, "w8", "Windows 8"},
}

// releaseOf identifies the release by build number, because Windows 11 calls itself Windows 10 in its registry. The
// product type is "ServerNT" for servers and "LanmanNT" for domain controllers.
func releaseOf(arch, productType, build string) (release, error) {
	n, err := strconv.Atoi(build)
	if err != nil || productType == "" || arch == "" {
		return release{}, errors.New("the registry contains no Windows version: check that the source VM boots")
	}
	if !strings.EqualFold(arch, "AMD64") {
		return release{}, fmt.Errorf("this Windows is for %s, but drivers are injected only for AMD64", textfmt.Text(arch[:min(len(arch), 20)]))
	}
	server := !strings.EqualFold(productType, "WinNT")
	i := slices.IndexFunc(releases, func(r release) bool { return r.server == server && r.build <= n })
	if i < 0 {
		return release{}, fmt.Errorf("this Windows (build %d) is older than Windows 8 and Server 2012: upgrade the source VM", n)
	}
	return releases[i], nil
}

// Paths relative to the Windows directory.
const (
	// stage receives the driver packages. Every Windows has this directory, and only administrators can write to it.
	stage = `Setup`
	// diskDriver is where the boot loader finds viostor.
	diskDriver = `System32\drivers\viostor.sys`
)

// firstStart is the name of the service that installs the packages, and of its script and log in stage.
const firstStart = "pollux-drivers"

const currentVersion = `Microsoft\Windows\CurrentVersion`

// facts holds what the registry reveals about a Windows installation.
type facts struct {
	release
	controlSet string // used by the next boot
	services   string // its Services key
	diskDriver string // image path of the viostor service; empty if there is none
	devicePath string // Windows' driver search path
}

func readFacts(ctx context.Context, system, software *hive) (f facts, err error) {
	get := func(h *hive, key, name string) value {
		var all map[string]value
		if err == nil {
			all, err = h.values(ctx, key)
		}
		return all[strings.ToLower(name)]
	}
	set := fmt.Sprintf("ControlSet%03d", get(system, "Select", "Current").asNumber())
	arch := get(system, set+`\Control\Session Manager\Environment`, "PROCESSOR_ARCHITECTURE").asText()
	productType := get(system, set+`\Control\ProductOptions`, "ProductType").asText()
	build := get(software, `Microsoft\Windows NT\CurrentVersion`, "CurrentBuildNumber").asText()
	f.controlSet, f.services = set, set+`\Services`
	f.diskDriver = get(system, f.services+`\viostor`, "ImagePath").asText()
	f.devicePath = get(software, currentVersion, "DevicePath").asText()
	if err == nil {
		f.release, err = releaseOf(arch, productType, build)
	}
	return f, err
}

// install injects the drivers into the Windows installation on v.
func (m *Medium) install(ctx context.Context, v *volume, c *Change) error {
	system, err := v.openHive(ctx, systemHive)
	if err != nil {
		return err
	}
	defer system.hide()
	software, err := v.openHive(ctx, softwareHive)
	if err != nil {
		return err
	}
	defer software.hide()
	f, err := readFacts(ctx, system, software)
	if err != nil {
		return err
	}
	taken, files, err := m.readDrivers(ctx, f.release)
	if err != nil {
		return err
	}
	if taken, err = c.keepAccepted(taken, files, f.release, m.SecureBoot); err != nil {
		return err
	}
	image, had, err := placeDiskDriver(ctx, v, f.diskDriver, files["viostor.sys"])
	if err != nil {
		return err
	}
	var kept []byte
	if had {
		kept, _ = v.read(ctx, `Windows\`+withinWindows(image), maxListing) // ntfs-3g cannot read files compressed by CompactOS
	}
	files[firstStart+".cmd"] = script(taken)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := v.write(ctx, `Windows\`+stage+`\`+name, readOnly(files[name])); err != nil {
			return err
		}
	}
	changes := systemEdits(f.services, image)
	if _, err := startBuiltIn(ctx, system, f.services, changes); err != nil { // so that the bus can be changed if viostor fails
		return err
	}
	if err := c.adaptSettings(ctx, system, f.controlSet, changes); err != nil {
		return err
	}
	if err := system.save(ctx, changes); err != nil {
		return err
	}
	if path, longer := withStage(f.devicePath); longer {
		var e edits
		e.set(currentVersion, text("DevicePath", regExpandable, path))
		if err := software.save(ctx, &e); err != nil {
			return err
		}
	}
	c.noteDrivers(f.release, taken, had)
	if had {
		c.noteKeptViostor(sysBuild(kept))
	}
	return nil
}

func (c *Change) noteDrivers(r release, taken []string, had bool) {
	if had {
		c.addNote("disk driver", "%s already has viostor. It was kept and set to load at boot. Versions from before 2016 do not support the guest's disks: update those in the source VM", r.name)
	} else {
		c.addNote("disk driver", "viostor for %s was injected and loads at boot", r.name)
	}
	c.addNote("first boot", `Windows installs %s from C:\Windows\%s, which may take minutes, and logs the result in %s.log there. Restart it once afterwards`, strings.Join(taken, ", "), stage, firstStart)
	if r.build < 10240 {
		c.addAction("signatures", "%s does not automatically install drivers from untrusted publishers, which leaves it without a network: "+
			"add the certificate of the ISO's netkvm.cat to Trusted Publishers, or use an e1000 NIC", r.name)
	}
	c.addAction("next steps", `install the guest agent (guest-agent\qemu-ga-x86_64.msi on the ISO). Antivirus software or a group policy may block new drivers`)
}

// placeDiskDriver ensures that the boot loader has a viostor, and returns its path. An existing one is kept: it may be
// newer, and may be the same file as the one in Windows' driver store.
func placeDiskDriver(ctx context.Context, v *volume, ofService string, content []byte) (image string, had bool, err error) {
	for _, image := range []string{ofService, diskDriver} {
		if _, exists, err := v.find(ctx, `Windows\`+withinWindows(image)); exists || err != nil {
			return image, exists, err
		}
	}
	return diskDriver, false, v.write(ctx, `Windows\`+diskDriver, readOnly(content))
}

// withinWindows makes a service's image path relative to the Windows directory.
func withinWindows(image string) string {
	const root = `\SystemRoot\`
	if len(image) > len(root) && strings.EqualFold(image[:len(root)], root) {
		return image[len(root):]
	}
	return image
}

// withStage adds the staging directory to Windows' driver search path, and reports whether it was missing.
func withStage(devicePath string) (_ string, longer bool) {
	const folder = `%SystemRoot%\` + stage
	if devicePath == "" {
		devicePath = `%SystemRoot%\inf`
	}
	if slices.ContainsFunc(strings.Split(devicePath, ";"), func(f string) bool { return strings.EqualFold(f, folder) }) {
		return devicePath, false
	}
	return strings.TrimSuffix(devicePath, ";") + ";" + folder, true
}

// script returns a batch file that installs the packages, which Windows does not always find by itself, and then
// deletes its own service. All Windows versions support these pnputil options. It runs at each boot until the network
// driver is installed, without which the guest is unreachable.
func script(drivers []string) []byte {
	lines := []string{"@echo off", `cd /d "%~dp0"`, `set log="%~dpn0.log"`}
	for _, name := range drivers {
		lines = append(lines, fmt.Sprintf(`"%%SystemRoot%%\System32\pnputil.exe" -i -a %s.inf >>%%log%% 2>&1`, name), fmt.Sprintf("set %s=%%errorlevel%%", name))
	}
	// Exit codes: installed; no device needs it; installed, restart required.
	lines = append(lines, `for %%c in (0 259 3010) do if "%netkvm%"=="%%c" "%SystemRoot%\System32\sc.exe" delete `+firstStart+` >>%log% 2>&1`, "")
	return []byte(strings.Join(lines, "\r\n"))
}

// systemEdits returns the registry edits that make Windows boot from a virtio disk and run the script.
func systemEdits(services, image string) *edits {
	var e edits
	const kernelDriver, ownProcess, atBoot, automatic = 1, 0x10, 0, 2
	// The service, as viostor.inf creates it.
	viostor := services + `\viostor`
	e.set(viostor, number("Type", kernelDriver), number("Start", atBoot), number("ErrorControl", 1), text("Group", regText, "SCSI miniport"), text("ImagePath", regExpandable, image))
	e.set(viostor+`\Parameters`, number("BusType", 1))
	e.set(viostor+`\Parameters\PnpInterface`, number("5", 1))
	// Windows uses this key to disable a disk driver that the previous boot did not need.
	e.remove(viostor + `\StartOverride`)

	// During boot, the kernel binds a new device only to a package in its driver database. This placeholder serves
	// until the real package is installed.
	const (
		device        = `PCI\VEN_1AF4&DEV_1042&REV_01`
		inf           = "pollux-viostor.inf"
		pack          = inf + "_amd64"
		configuration = "viostor_boot"
		scsiAdapters  = "\x7b\xe9\x36\x4d\x25\xe3\xce\x11\xbf\xc1\x08\x00\x2b\xe1\x03\x18" // the class {4D36E97B-E325-11CE-BFC1-08002BE10318}
	)
	// Microsoft does not document the two binary values. They are those that libguestfs uses.
	version := slices.Concat([]byte{0, 0xff, 9, 0, 0, 0, 0, 0}, []byte(scsiAdapters), make([]byte, 24))
	e.set(`DriverDatabase\DeviceIds\PCI`)
	e.set(`DriverDatabase\DeviceIds\`+device, value{inf, regBinary, []byte{1, 0xff, 0, 0}})
	e.set(`DriverDatabase\DriverInfFiles\`+inf, text("", regTexts, pack), text("Active", regText, pack), text("Configurations", regTexts, configuration))
	key := `DriverDatabase\DriverPackages\` + pack
	e.set(key, value{"Version", regBinary, version})
	e.set(key + `\Configurations`)
	e.set(key+`\Configurations\`+configuration, text("Service", regText, "viostor"), number("ConfigFlags", 0))
	e.set(key + `\Descriptors`)
	e.set(key + `\Descriptors\PCI`)
	e.set(key+`\Descriptors\`+device, text("Configuration", regText, configuration))

	// cmd.exe is not a service, so Windows would kill it after 30 s. It therefore starts a second one and exits.
	const cmd = `%SystemRoot%\System32\cmd.exe`
	e.set(services+`\`+firstStart, number("Type", ownProcess), number("Start", automatic), number("ErrorControl", 0), text("ObjectName", regText, "LocalSystem"),
		text("ImagePath", regExpandable, cmd+` /c start "" `+cmd+` /c %SystemRoot%\`+stage+`\`+firstStart+".cmd"))
	return &e
}
