package scenario

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// The machine that moves in, as it is at home.
const (
	machineUUID   = "6f0bb4c2-4d7a-4b52-9a53-0f5e2f7c9d11"
	machineSerial = "CLINIC-0042"
	machineMaker  = "Example Computers"
	machineMAC    = "52:54:00:aa:00:42"
	systemSerial  = "system-0042"
	recordsSerial = "records-0042"
)

// identity makes a VM print its identity: its identifiers, its disks in order, its NIC, and the offset of its hardware
// clock from its system time.
const identity = `for k in uuid serial-number manufacturer; do echo "is: $k $(dmidecode -s system-$k)"; done
lsblk -dno NAME,SIZE,SERIAL | tr -s ' ' | sed 's/^/is: disk /; s/ *$//'
ip -o link | sed -nE 's/^[0-9]+: ([^:]+):.*ether ([0-9a-f:]+).*/is: card \1 \2/p'
d=$(( $(date -d "$(hwclock --get --utc)" +%s) - $(date +%s) )); [ ${d#-} -le 60 ] && echo "is: clock right" || echo "is: clock $d s off"
echo "is: all"
`

// isLine is a line of it. A shell may have written codes for the terminal before.
var isLine = regexp.MustCompile(`(?m)^(?:\x1b\[[?0-9;]*[a-zA-Z])*is: (.*?)\s*$`)

// parseIdentity extracts the identity from a VM's output.
func parseIdentity(out string) []string {
	var all []string
	for _, m := range isLine.FindAllStringSubmatch(strings.ReplaceAll(out, "\r", ""), -1) {
		all = append(all, m[1])
	}
	return all
}

// atHome starts the VM as its old hypervisor did, and has it print its identity.
func atHome(t *testing.T, dir string, system, records string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	qemu, err := artifacts.Emulator(ctx)
	if err != nil {
		t.Fatal(err)
	}
	vars := filepath.Join(dir, "home.vars")
	for _, argv := range [][]string{
		{"cp", firmware.DefaultVars, vars},
		{"qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", system, filepath.Join(dir, "home.qcow2")}, // the image stays as it is
	} {
		if err := tool(ctx, argv...); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{
		"-accel", "tcg", "-M", "q35", "-m", "512", "-display", "none", "-monitor", "none", "-nodefaults", "-no-user-config", "-no-reboot", "-serial", "stdio",
		"-uuid", machineUUID, "-smbios", "type=1,manufacturer=" + machineMaker + ",serial=" + machineSerial,
		"-drive", "if=pflash,format=raw,readonly=on,file=" + firmware.DefaultCode, "-drive", "if=pflash,format=raw,file=" + vars,
		"-drive", "if=none,id=d0,format=qcow2,file=" + filepath.Join(dir, "home.qcow2"), "-device", "virtio-blk-pci,drive=d0,serial=" + systemSerial,
		"-drive", "if=none,id=d1,format=raw,readonly=on,file=" + records, "-device", "virtio-blk-pci,drive=d1,serial=" + recordsSerial,
		"-netdev", "user,id=n0,restrict=on", "-device", "virtio-net-pci,netdev=n0,romfile=,mac=" + machineMAC,
	}
	for _, share := range qemu.Share {
		args = append(args, "-L", share)
	}
	in, keyboard := io.Pipe()
	screen := &screen{found: make(chan struct{}), awaited: "root@"}
	cmd := exec.CommandContext(ctx, qemu.Binary, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, screen, screen
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		select {
		case <-screen.found: // a shell
			_, _ = io.WriteString(keyboard, identity+"poweroff -f\n")
		case <-ctx.Done():
		}
		keyboard.Close()
	}()
	if err := cmd.Wait(); err != nil {
		t.Fatalf("the machine at home: %v\n%s", err, screen)
	}
	home := parseIdentity(screen.String())
	if len(home) == 0 || home[len(home)-1] != "all" {
		t.Fatalf("the VM did not print its identity on the old hypervisor:\n%s", screen)
	}
	return home
}

// screen is what a machine's console shows. found is closed when awaited has come.
type screen struct {
	mu      sync.Mutex
	text    strings.Builder
	awaited string
	found   chan struct{}
	seen    bool
}

func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(p)
	if !s.seen && strings.Contains(s.text.String(), s.awaited) {
		s.seen = true
		close(s.found)
	}
	return len(p), nil
}

func (s *screen) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// sources are the machine's disks and descriptions in the formats of three hypervisors, by the path that they get on host a.
func sources(t *testing.T, dir, system, records string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	at := func(name string) string {
		file := filepath.Join(dir, path.Base(name))
		files["srv/"+name] = file
		return file
	}
	convert := func(from string, args ...string) {
		t.Helper()
		if err := tool(t.Context(), append([]string{"qemu-img", "convert", "-f", "raw", from}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	vmdk := []string{"-O", "vmdk", "-o", "subformat=streamOptimized"}
	convert(system, append(vmdk, filepath.Join(dir, "system.vmdk"))...)
	convert(records, append(vmdk, filepath.Join(dir, "records.vmdk"))...)
	write(filepath.Join(dir, "machine.ovf"), machineOVF)
	if err := tool(t.Context(), "tar", "-C", dir, "-cf", at("ova.ova"), "machine.ovf", "system.vmdk", "records.vmdk"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"system.vmdk", "records.vmdk"} {
		os.Remove(filepath.Join(dir, name)) // they only take up space
	}
	for _, d := range []struct{ from, name string }{{system, "system"}, {records, "records"}} {
		convert(d.from, "-O", "vhdx", at(d.name+".vhdx"))
		convert(d.from, "-c", "-O", "qcow2", at(d.name+".qcow2"))
	}
	write(at("libvirt.xml"), machineXML)
	return files
}

// openForImport is open with qemu-img on host a, which is the first one and has Data.
func (s *stage) openForImport(o lab.Options) (a, b *lab.Host) {
	s.Helper()
	ctx, data := s.Context(), o.Hosts[0].Data
	qemuImg, err := artifacts.Tool("qemu-img")
	s.must("qemu-img is there", err)
	libraries, err := artifacts.Libraries(ctx, "", qemuImg)
	s.must("its libraries are known", err)
	data["qemu/qemu-img"] = qemuImg
	for _, l := range libraries {
		if data["qemu/lib/"+path.Base(l)], err = filepath.EvalSymlinks(l); err != nil {
			s.Fatal(err)
		}
	}
	s.open(o)
	a, b = s.lab.Host("a"), s.lab.Host("b")
	_, err = a.Exec(ctx, "sh", "-c", `printf '#!/bin/sh\nexec /data/qemu/lib/ld-linux-x86-64.so.2 --library-path /data/qemu/lib /data/qemu/qemu-img "$@"\n' >/bin/qemu-img && chmod +x /bin/qemu-img`)
	s.must("host a has qemu-img", err)
	return a, b
}

// A Debian server that ran on another hypervisor is imported: as an OVA with VMDKs, as VHDX disks, and as qcow2 with
// libvirt's description. It reports the same identity as on the old hypervisor, while protected and after its host has
// lost power.
func TestMovesIn(t *testing.T) {
	lab.Need(t)
	s := emptyStage(t)
	ctx := t.Context()
	image, err := images.Server(ctx, artifacts.Shared(""), t.Logf)
	s.must("the machine's disk is there", err)
	dir := t.TempDir()
	records := filepath.Join(dir, "records.raw")
	s.must("it has a second disk", tool(ctx, "truncate", "-s", "64M", records))
	home := atHome(t, dir, image.Disk, records)
	s.step("identity on the old hypervisor: %q", home)

	data := sources(t, dir, image.Disk, records)
	s.step("it is there in three formats")
	a, b := s.openForImport(lab.Options{Firmware: true, DiskMiB: 8192, Hosts: []lab.HostOptions{{Name: "a", MemoryMiB: 2560, Data: data}, {Name: "b", MemoryMiB: 2560}}})

	disk := func(guest string, n int) string {
		return fmt.Sprintf("%s/guests/%s/disk%d.raw", lab.StateDir, guest, n)
	}
	smbiosArgs := []string{"--smbios", "serial=" + machineSerial, "--smbios", "manufacturer=" + machineMaker}
	for _, command := range [][]string{
		append([]string{"guest", "import", "ova", "/data/srv/ova.ova", "--bridge", "VM Network=lan", "--disk-bus", "virtio"}, smbiosArgs...),
		{"guest", "import", "libvirt", "/data/srv/libvirt.xml", "--bridge", "default=lan"},
		{"disk", "import", "/data/srv/system.vhdx", disk("vhdx", 0)},
		{"disk", "import", "/data/srv/records.vhdx", disk("vhdx", 1)},
		append([]string{"guest", "create", "vhdx", "--firmware", "uefi", "--memory", "512M", "--disk", fmt.Sprintf("size=%d,serial=%s", image.DiskBytes, systemSerial),
			"--disk", "size=64M,serial=" + recordsSerial, "--net", "bridge=lan,mac=52:54:00:aa:00:44", "--uuid", machineUUID}, smbiosArgs...),
	} {
		_, err := s.cluster.Pollux(ctx, a, command...)
		s.must("pollux "+strings.Join(command[:3], " "), err)
	}

	// One at a time starts while the other host is off: three that boot beside their mirroring would take half an hour.
	guests := []string{"ova", "libvirt", "vhdx"}
	s.must("host b is off for now", b.PowerOff(ctx))
	addresses := make(map[string]string)
	ask := func(guest, when string) {
		t.Helper()
		s.address = addresses[guest]
		s.login()
		out, err := s.ssh(ctx, identity)
		s.must(guest+" says what it is "+when, err)
		want := strings.ReplaceAll(strings.Join(home, "\n"), machineMAC, map[string]string{"ova": machineMAC, "libvirt": "52:54:00:aa:00:43", "vhdx": "52:54:00:aa:00:44"}[guest])
		if guest == "ova" { // an OVF has no serial numbers of disks, and a guest's disk has one
			want = strings.NewReplacer(systemSerial, "pollux-0", recordsSerial, "pollux-1").Replace(want)
		}
		if got := strings.Join(parseIdentity(out), "\n"); got != want {
			t.Errorf("%s, %s:\n%s\n\nand at home:\n%s", guest, when, got, want)
		}
	}
	for _, guest := range guests {
		s.must(guest+" is started", s.cluster.Start(ctx, guest))
		ip, err := s.cluster.Address(ctx, guest)
		s.must("it has its address", err)
		addresses[guest] = ip.String()
		ask(guest, "alone")
	}
	s.must("host b is on again", b.PowerOn(ctx))
	for _, guest := range guests {
		s.must(guest+" is protected", s.cluster.WaitProtected(ctx, guest))
	}
	s.must("the plug of a is pulled", a.PowerCut())
	for _, guest := range guests {
		s.must(guest+" runs on b", s.cluster.WaitPrimary(ctx, guest, b))
		ask(guest, "after its host has lost power")
	}
}

// machineXML is libvirt's description, machineOVF that of an OVA. Two machines on one network can't have one address.
const machineXML = `<domain type='kvm'>
  <name>machine</name>
  <uuid>` + machineUUID + `</uuid>
  <sysinfo type='smbios'><system>
    <entry name='manufacturer'>` + machineMaker + `</entry>
    <entry name='serial'>` + machineSerial + `</entry>
    <entry name='uuid'>` + machineUUID + `</entry>
  </system></sysinfo>
  <os firmware='efi'><type arch='x86_64' machine='q35'>hvm</type><smbios mode='sysinfo'/></os>
  <memory unit='MiB'>512</memory>
  <vcpu>1</vcpu>
  <clock offset='utc'/>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/><source file='/var/lib/libvirt/images/system.qcow2'/><target dev='vda' bus='virtio'/><serial>` + systemSerial + `</serial>
    </disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/><source file='/var/lib/libvirt/images/records.qcow2'/><target dev='vdb' bus='virtio'/><serial>` + recordsSerial + `</serial>
    </disk>
    <interface type='network'><mac address='52:54:00:aa:00:43'/><source network='default'/><model type='virtio'/></interface>
  </devices>
</domain>
`

// The import options supply what OVA exports leave out.
const machineOVF = `<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:vbox="http://www.virtualbox.org/ovf/machine"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData" xmlns:vmw="http://www.vmware.com/schema/ovf">
  <References><File ovf:id="f0" ovf:href="system.vmdk"/><File ovf:id="f1" ovf:href="records.vmdk"/></References>
  <DiskSection><Info>disks</Info>
    <Disk ovf:diskId="d1" ovf:fileRef="f1" ovf:capacity="64" ovf:capacityAllocationUnits="byte * 2^20"/>
    <Disk ovf:diskId="d0" ovf:fileRef="f0" ovf:capacity="1024" ovf:capacityAllocationUnits="byte * 2^20"/>
  </DiskSection>
  <NetworkSection><Info>networks</Info><Network ovf:name="VM Network"/></NetworkSection>
  <VirtualSystem ovf:id="machine">
    <Name>machine</Name>
    <OperatingSystemSection ovf:id="96"><Info>Debian</Info></OperatingSystemSection>
    <VirtualHardwareSection>
      <Item><rasd:ElementName>CPUs</rasd:ElementName><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>1</rasd:VirtualQuantity></Item>
      <Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:ElementName>memory</rasd:ElementName><rasd:InstanceID>2</rasd:InstanceID><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>512</rasd:VirtualQuantity></Item>
      <Item><rasd:ElementName>SCSI</rasd:ElementName><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>6</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>1</rasd:AddressOnParent><rasd:ElementName>records</rasd:ElementName><rasd:HostResource>ovf:/disk/d1</rasd:HostResource><rasd:InstanceID>4</rasd:InstanceID><rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
      <Item><rasd:AddressOnParent>0</rasd:AddressOnParent><rasd:ElementName>system</rasd:ElementName><rasd:HostResource>ovf:/disk/d0</rasd:HostResource><rasd:InstanceID>5</rasd:InstanceID><rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
      <Item><rasd:Address>` + machineMAC + `</rasd:Address><rasd:Connection>VM Network</rasd:Connection><rasd:ElementName>card</rasd:ElementName><rasd:InstanceID>6</rasd:InstanceID><rasd:ResourceType>10</rasd:ResourceType></Item>
      <vmw:Config vmw:key="firmware" vmw:value="efi"/>
    </VirtualHardwareSection>
    <vbox:Machine uuid="{` + machineUUID + `}"/>
  </VirtualSystem>
</Envelope>
`
