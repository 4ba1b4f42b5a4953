package domain

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/text/encoding/charmap"
)

// machine is a domain XML with these devices.
func machine(devices string) string {
	return `<domain type="kvm"><name>m</name><memory unit="GiB">1</memory><os firmware="efi"><type arch="x86_64">hvm</type></os><devices>` + devices + `</devices></domain>`
}

// disk is one of them; inside stands beside its target.
func disk(target, inside string) string {
	return `<disk type="file" device="disk"><source file="/` + target + `"/><target dev="` + target + `" bus="virtio"/>` + inside + `</disk>`
}

func about(d *Domain, what string) string {
	for _, l := range d.Left {
		if strings.Contains(l.What, what) {
			return l.Why
		}
	}
	return ""
}

func sources(d *Domain) (s []string) {
	for _, k := range d.Disks {
		s = append(s, k.Source)
	}
	return s
}

func TestDirectBootAndBIOS(t *testing.T) {
	const rest = `<memory>524288</memory><vcpu>1</vcpu>`
	d := parse(t, `<domain type="kvm">`+rest+`<os><kernel>/k</kernel><initrd>/i</initrd><cmdline>root=/dev/vda</cmdline></os></domain>`)
	if d.Kernel != "/k" || d.Initrd != "/i" || d.Cmdline != "root=/dev/vda" || d.Firmware || d.MemoryBytes != 512<<20 || len(d.Left) != 0 {
		t.Errorf("%+v", d)
	}
	if d = parse(t, `<domain type="kvm">`+rest+`<os><type>hvm</type></os></domain>`); len(d.Left) != 1 || about(d, "BIOS") == "" {
		t.Errorf("%+v", d)
	}
}

func TestMemory(t *testing.T) {
	for text, want := range map[string]uint64{
		"<memory>2097152</memory>":             2 << 30,
		"<memory unit='MiB'>2048</memory>":     2 << 30,
		"<memory unit='GB'>2</memory>":         1908 << 20, // up to whole MiB
		"<memory unit='b'>2147483648</memory>": 2 << 30,
		"<memory unit='k'>2097152</memory>":    2 << 30,
		"<memory unit='MiB'>99</memory>" + `<cpu><numa><cell id="0" cpus="0" memory="1" unit="GiB"/><cell id="1" cpus="1" memory="1048576"/></numa></cpu>`:          2 << 30,
		`<cpu><numa><cell cpus="0" memory="1" unit="GiB"/></numa></cpu><devices><memory model="dimm"><target><size unit="GiB">1</size></target></memory></devices>`: 2 << 30,
	} {
		if d := parse(t, "<domain>"+text+"</domain>"); d.MemoryBytes != want {
			t.Errorf("%s: %d bytes, not %d", text, d.MemoryBytes, want)
		}
	}
	for text, why := range map[string]string{
		"<memory>512</memory>":                        "did you mean <memory unit='MiB'>",
		"<memory unit='b'>4096</memory>":              "check the unit",
		"<memory unit='acre'>1</memory>":              `unknown size unit "acre"`,
		"<memory unit='TiB'>99999999999</memory>":     "is too large",
		"<memory>-1</memory>":                         "invalid size",
		"<vcpu>1</vcpu>":                              "no memory",
		"<memory unit='GiB'>1</memory><vcpu>0</vcpu>": "0 vCPUs",
	} {
		if _, err := Parse([]byte("<domain>"+text+"</domain>"), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestCPUs(t *testing.T) {
	for _, arch := range []string{"aarch64", "armv7l", "ppc64le", "s390x", "riscv64", "loongarch64"} {
		if _, err := Parse([]byte(strings.Replace(machine(""), "x86_64", arch, 1)), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), arch) {
			t.Errorf("%s: %v", arch, err)
		}
	}
	for _, arch := range []string{"i686", "x86_64"} {
		parse(t, strings.Replace(machine(""), "x86_64", arch, 1))
	}
	for what, cpu := range map[string]string{
		"virtualization": `<cpu mode="host-model"><feature policy="require" name="vmx"/></cpu>`,
		"topology":       `<cpu mode="host-model"><topology sockets="2" cores="1" threads="1"/></cpu>`,
	} {
		if d := parse(t, `<domain><memory unit="GiB">1</memory>`+cpu+`</domain>`); about(d, what) == "" {
			t.Errorf("nothing is reported about %s: %v", what, d.Left)
		}
	}
	if d := parse(t, `<domain><memory unit="GiB">1</memory><os firmware="efi"/><cpu mode="host-model"><topology sockets="1" cores="4" threads="1"/></cpu></domain>`); len(d.Left) != 0 {
		t.Errorf("a guest's own topology is different: %v", d.Left)
	}
}

// The order is libvirt's: by target on each bus. What the machine boots from comes first.
func TestDiskOrder(t *testing.T) {
	for name, c := range map[string]struct {
		devices string
		want    []string
	}{
		"by target":          {disk("vdb", "") + disk("vdaa", "") + disk("vda", ""), []string{"/vda", "/vdb", "/vdaa"}},
		"by boot order":      {disk("vda", `<boot order="3"/>`) + disk("vdb", "") + disk("vdc", `<boot order="2"/>`), []string{"/vdc", "/vda", "/vdb"}},
		"the only one boots": {disk("vda", "") + disk("vdb", `<boot order="1"/>`), []string{"/vdb", "/vda"}},
	} {
		d := parse(t, machine(c.devices))
		if got := sources(d); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %v, not %v", name, got, c.want)
		}
		if moved := name != "by target"; moved != (about(d, "boot order") != "") || !d.Disks[0].Boots {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

func TestNetworkBootIsReported(t *testing.T) {
	nic := func(order string) string {
		return `<interface type="bridge"><source bridge="lan"/><boot order="` + order + `"/></interface>`
	}
	for order, wantReported := range map[string]bool{"1": true, "3": false} {
		if d := parse(t, machine(disk("vda", `<boot order="2"/>`)+nic(order))); wantReported != (about(d, "boot order") != "") {
			t.Errorf("order %s: %v", order, d.Left)
		}
	}
}

// Partition tables count by the sectors that a disk has at home.
func TestBlockSizes(t *testing.T) {
	d := parse(t, machine(disk("vda", `<blockio logical_block_size="4096" physical_block_size="8192"/>`)))
	if k := d.Disks[0]; k.LogicalBlock != 4096 || k.PhysicalBlock != 8192 || len(d.Left) != 0 {
		t.Errorf("%+v, %v", k, d.Left)
	}
}

func TestDisksThatAreDifferent(t *testing.T) {
	for inside, what := range map[string]string{
		"<transient/>": "<transient>",
		"<shareable/>": "<shareable>",
		`<iotune><total_iops_sec>9</total_iops_sec></iotune>`:             "<iotune>",
		`<wwn>5000c50015ea71ac</wwn>`:                                     "<wwn>",
		`<backingStore type="file"><source file="/base"/></backingStore>`: "<backingStore",
		`<hologram depth="3"/>`:                                           "<hologram>",
	} {
		if d := parse(t, machine(disk("vda", inside))); about(d, "disk vda: "+what) == "" || len(d.Left) != 1 {
			t.Errorf("%s: %v", inside, d.Left)
		}
	}
	for devices, why := range map[string]string{
		disk("vda", `<blockio logical_block_size="large"/>`):                           "logical_block_size",
		`<disk><source file="/x"><slices><slice offset="1"/></slices></source></disk>`: "slice of a file",
	} {
		if _, err := Parse([]byte(machine(devices)), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", devices, err)
		}
	}
	for source, how := range map[string]string{
		`<source protocol="rbd" name="vms/records"><host name="ceph1"/></source>`: "qemu-img convert",
		`<source pool="default" volume="records.qcow2"/>`:                         "virsh vol-path",
		``: "copy it",
	} {
		if d := parse(t, machine(`<disk type="any">`+source+`<target dev="vda"/></disk>`)); len(d.Disks) != 1 || d.Disks[0].Source != "" || !strings.Contains(d.Disks[0].Elsewhere, how) {
			t.Errorf("%s: %+v", source, d.Disks)
		}
	}
}

func TestNICs(t *testing.T) {
	const mac = `<mac address="52:54:00:10:20:30"/>`
	for text, want := range map[string]Net{
		`<interface type="bridge">` + mac + `<source bridge="lan"/><mtu size="9000"/></interface>`:                           {Network: "lan", MTU: 9000},
		`<interface type="network">` + mac + `<source network="hospital" portgroup="patients" bridge="virbr0"/></interface>`: {Network: "hospital", Part: "patients"},
		`<interface type="bridge">` + mac + `<source bridge="lan"/><vlan><tag id="42"/></vlan></interface>`:                  {Network: "lan", Part: "42", VLAN: 42},
		`<interface type="bridge">` + mac + `<source bridge="lan"/><link state="down"/></interface>`:                         {Network: "lan", Unplugged: true},
		`<interface type="direct">` + mac + `<source dev="eno1" mode="bridge"/></interface>`:                                 {Network: "eno1", NotBridged: "it is attached directly to a host interface (macvtap)"},
		`<interface type="user">` + mac + `</interface>`:                                                                     {Network: "user", NotBridged: "it is attached to neither a bridge nor a network (user)"},
		`<interface type="bridge">` + mac + `<source bridge="lan"/><address type="pci" bus="0x02" slot="0x00"/></interface>`: {Network: "lan", Device: "enp2s0"},
	} {
		want.MAC = "52:54:00:10:20:30"
		if d := parse(t, machine(text)); len(d.Nets) != 1 || d.Nets[0] != want || len(d.Left) != 0 {
			t.Errorf("%s:\ngot  %+v, %v\nwant %+v", text, d.Nets, d.Left, want)
		}
	}
	d := parse(t, machine(`<interface type="bridge"><source bridge="ovs0"/><vlan trunk="yes"><tag id="42"/><tag id="47"/></vlan><virtualport type="openvswitch"/><teaming type="persistent"/></interface>`))
	expect(t, d.Left, "NIC 0: <vlan> 42, 47", `NIC 0: <virtualport type="openvswitch">`, `NIC 0: <teaming type="persistent">`)
	if _, err := Parse([]byte(machine(`<interface type="bridge"/>`)), Options{}); !errors.Is(err, ErrDescription) {
		t.Errorf("an unconnected NIC: %v", err)
	}
}

// Anything in a description that this package does not know is reported, wherever it appears.
func TestNothingIsLostInSilence(t *testing.T) {
	// These are reported as a whole, or the guest notices nothing of what is in them.
	whole := map[string]bool{"address": true, "emulator": true, "memballoon": true, "rng": true, "panic": true, "graphics": true, "video": true, "hostdev": true, "serial": true,
		"console": true, "channel": true, "input": true, "watchdog": true, "launchSecurity": true, "hyperv": true, "uuid": true, "acpi": true, "apic": true}
	var text string
	for line := range strings.Lines(string(read(t, "radiology.xml"))) {
		if !strings.Contains(line, "cdrom") && !strings.Contains(line, "<channel") && !strings.Contains(line, "<video") {
			text += line
		}
	}
	tried := 0
	for at := range text {
		if text[at] != '<' || text[at+1] == '/' {
			continue
		}
		end := at + strings.IndexAny(text[at:], " />")
		name := text[at+1 : end]
		if whole[name] {
			continue
		}
		tried++
		if d := parse(t, text[:end]+` hologram="yes"`+text[end:]); about(d, "hologram") == "" {
			t.Errorf("<%s hologram=\"yes\"> is lost", name)
		}
		if text[end] == '>' { // it has an inside
			if d := parse(t, text[:end+1]+"<hologram/>"+text[end+1:]); about(d, "hologram") == "" {
				t.Errorf("<%s><hologram/> is lost", name)
			}
		}
	}
	if tried < 20 {
		t.Fatalf("only %d places were tried", tried)
	}
}

func TestSeveralMachines(t *testing.T) {
	named := func(name string) string { return strings.Replace(machine(""), ">m<", ">"+name+"<", 1) }
	both := named("archive") + "\n" + named("records")
	if _, err := Parse([]byte(both), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), `["archive" "records"]`) || !strings.Contains(err.Error(), "--machine") {
		t.Errorf("two machines: %v", err)
	}
	for _, text := range []string{both, "<domains>" + both + "</domains>"} {
		if d, err := Parse([]byte(text), Options{Machine: "records"}); err != nil || d.Name != "records" {
			t.Errorf("one of two: %+v, %v", d, err)
		}
	}
	for wanted, text := range map[string]string{"other": both, "records": named("records") + named("records"), "": named("records") + named("records")} {
		if _, err := Parse([]byte(text), Options{Machine: wanted}); !errors.Is(err, ErrDescription) {
			t.Errorf("%q: %v", wanted, err)
		}
	}
}

// What tools and editors make of a file.
func TestEncodings(t *testing.T) {
	text := strings.Replace(machine(disk("vda", "")), "/vda", "/Röntgen", 1)
	wide := func(order binary.AppendByteOrder, mark bool, s string) []byte {
		if mark {
			s = "\ufeff" + s
		}
		var b []byte
		for _, u := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	western, err := charmap.Windows1252.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	const xmlDeclaration = `<?xml version="1.0" encoding="%s"?>`
	for name, b := range map[string][]byte{
		"UTF-8":                            []byte(text),
		"UTF-8 with a mark":                []byte("\ufeff" + text),
		"UTF-16":                           wide(binary.LittleEndian, true, strings.ReplaceAll(text, ">", ">\r\n")),
		"UTF-16 declared as UTF-8":         wide(binary.LittleEndian, true, fmt.Sprintf(xmlDeclaration, "UTF-8")+text),
		"UTF-16, big end first":            wide(binary.BigEndian, true, text),
		"UTF-8 declared as something else": []byte(fmt.Sprintf(xmlDeclaration, "windows-1252") + text),
		"windows-1252 declared as such":    []byte(fmt.Sprintf(xmlDeclaration, "windows-1252") + western),
		"windows-1252":                     []byte(western),
		"windows-1252 as UTF-8":            []byte(fmt.Sprintf(xmlDeclaration, "utf-8") + western),
	} {
		d, err := Parse(b, Options{})
		if err != nil || d.Disks[0].Source != "/Röntgen" {
			t.Errorf("%s: %+v, %v", name, d, err)
			continue
		}
		if guessed := name == "windows-1252" || name == "windows-1252 as UTF-8"; guessed != (about(d, "encoding") != "") {
			t.Errorf("%s: %v", name, d.Left)
		}
	}
	for name, b := range map[string][]byte{
		"an unknown encoding":   []byte(fmt.Sprintf(xmlDeclaration, "klingon") + western),
		"UTF-16 without a mark": wide(binary.LittleEndian, false, text),
	} {
		if _, err := Parse(b, Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBounds(t *testing.T) {
	deep := strings.Repeat("<a>", maxDepth+1)
	for name, text := range map[string]string{
		"no XML":       "qcow2?",
		"empty":        " \n",
		"another root": "<network/>",
		"too deep":     "<domain>" + deep,
		"too many":     "<domain>" + strings.Repeat("<a/>", maxElements) + "</domain>",
		"cut off":      machine("")[:100],
		"an entity":    `<!DOCTYPE d [<!ENTITY e SYSTEM "file:///etc/passwd">]><domain><name>&e;</name><memory unit="GiB">1</memory></domain>`,
		"a container":  `<domain type="lxc"><memory unit="GiB">1</memory></domain>`,
		"Hyper-V":      `<configuration><properties/></configuration>`,
		"VirtualBox":   `<VirtualBox><Machine name="m"/></VirtualBox>`,
	} {
		if d, err := Parse([]byte(text), Options{}); !errors.Is(err, ErrDescription) {
			t.Errorf("%s: %+v, %v", name, d, err)
		}
	}
	d := parse(t, strings.Replace(machine(""), "<devices>", strings.Repeat("<hologram/>", 5000)+"<devices>", 1))
	if len(d.Left) != maxNotes+1 || !strings.Contains(d.Left[maxNotes].What, "4800 more") {
		t.Errorf("%d things are left out, the last is %v", len(d.Left), d.Left[len(d.Left)-1])
	}
}

// Thousands of devices are read, counted and reported. If that took quadratic time, this would take a minute.
func TestDescriptionsFullOfDevices(t *testing.T) {
	const many = 5000
	repeat := func(begin, end string, device func(i int) string) string {
		var b strings.Builder
		b.WriteString(begin)
		for i := range many {
			b.WriteString(device(i))
		}
		return b.String() + end
	}
	vmx := "config.version = \"8\"\nmemSize = \"1024\"\nfirmware = \"efi\"\n"
	for name, text := range map[string]string{
		"VMware": repeat(vmx, "", func(i int) string {
			return fmt.Sprintf("scsi0:%d.present = \"0\"\nscsi0.a%d = \"1\"\nfloppy%d.present = \"1\"\n", i, i, i)
		}),
		"Proxmox": repeat("memory: 1024\nbios: ovmf\n", "", func(i int) string { return fmt.Sprintf("unused%d: a:b\nusb%d: host=1\n", i, i) }),
		"OVF": repeat("<Envelope><VirtualSystem><VirtualHardwareSection><Config key='firmware' value='efi'/>"+gibibyte, "</VirtualHardwareSection></VirtualSystem></Envelope>", func(i int) string {
			return fmt.Sprintf("<Item><InstanceID>%d</InstanceID><Parent>%d</Parent><ResourceType>17</ResourceType><HostResource/></Item>", i+10, i+9)
		}),
		"libvirt": repeat("<domain><memory unit='GiB'>1</memory><os firmware='efi'/><devices>", "</devices></domain>", func(i int) string {
			return fmt.Sprintf("<disk device='cdrom'><target dev='sd%d'/></disk>", i)
		}),
	} {
		d := parse(t, text)
		if last := d.Left[len(d.Left)-1]; last.What != fmt.Sprintf("%d more items", many-maxNotes) {
			t.Errorf("%s: of %d devices %d are reported, and %s", name, many, len(d.Left)-1, last.What)
		}
	}
}

func TestVMX(t *testing.T) {
	d := parse(t, strings.ReplaceAll(string(read(t, "dictation.vmx")), "\n", "\r")) // as an old Macintosh ends its lines
	left := d.Left
	d.Left = nil
	const copied = "copy its .vmdk files from the VMware datastore to the directory of the VM definition"
	want := &Domain{Name: `Dictation "second floor"`, System: Linux, MemoryBytes: 3 << 30, CPUs: 4, Firmware: true, SecureBoot: true,
		UUID: "20104d56-4030-6050-7080-90a0b0c0d0e0", SMBIOS: map[string]string{"serial": "VMware-56 4d 10 20 30 40 50 60-70 80 90 a0 b0 c0 d0 e0"},
		Disks: []Disk{
			{Name: "scsi0:0", Source: "/vmfs/volumes/store/dictation/system.vmdk", Elsewhere: copied, Format: "vmdk", Foreign: true},
			{Name: "scsi0:1", Source: "recordings.vmdk", Elsewhere: copied, Format: "vmdk", Foreign: true},
		},
		Nets: []Net{
			{MAC: "00:0c:29:10:20:30", Network: "Ward 3", Device: "ens192", Foreign: true},
			{MAC: "00:50:56:10:20:31", Network: "nat", NotBridged: "VMware specifies only a connection type for it, not a network", Unplugged: true, Foreign: true},
		},
	}
	if !reflect.DeepEqual(d, want) {
		t.Errorf("got  %+v\nwant %+v", d, want)
	}
	expect(t, left, "screen", "disk scsi0:1: independent-nonpersistent",
		"sata0:0 /vmfs/volumes/store/tools.iso", "serial0 (/dev/ttyS0)", "settings pedal.timeout")
}

func TestProxmox(t *testing.T) {
	d := parse(t, strings.ReplaceAll(string(read(t, "laboratory.conf")), "\n", "\r"))
	left := d.Left
	d.Left = nil
	for i := range d.Disks {
		if !strings.Contains(d.Disks[i].Elsewhere, "pvesm path") {
			t.Errorf("no hint on how to get %+v", d.Disks[i])
		}
		d.Disks[i].Elsewhere = ""
	}
	want := &Domain{Name: "laboratory", System: Linux, MemoryBytes: 6 << 30, CPUs: 4, CPU: "host", Firmware: true,
		Disks: []Disk{{Name: "scsi1", Source: "vm-104-disk-2.qcow2", Serial: "LAB-1", Boots: true, Foreign: true}, {Name: "scsi0", Source: "vm-104-disk-1", Foreign: true}},
		Nets: []Net{
			{MAC: "bc:24:11:10:20:30", Network: "vmbr0", Part: "30", VLAN: 30, MTU: 9000, Device: "enp6s18"},
			{MAC: "bc:24:11:10:20:31", Network: "vmbr1", Unplugged: true, Device: "enp6s19", Foreign: true},
		},
	}
	if !reflect.DeepEqual(d, want) {
		t.Errorf("got  %+v\nwant %+v", d, want)
	}
	expect(t, left, "screen", "cpu: host", "boot order", "NIC 0: firewall=1", "settings parallel0")
}

// What the hardware clock shows, as each hypervisor specifies it or assumes by default.
func TestClocks(t *testing.T) {
	libvirt := func(clock string) string {
		return "<domain><name>a</name><memory>1048576</memory><os firmware='efi'/>" + clock + "</domain>"
	}
	vmx := func(lines string) string {
		return "displayName = \"a\"\nmemSize = \"1024\"\nfirmware = \"efi\"\n" + lines
	}
	ovf := func(system, hardware string) string {
		return `<Envelope><VirtualSystem id="a"><OperatingSystemSection><Description>` + system + `</Description></OperatingSystemSection><VirtualHardwareSection>
			<Item><InstanceID>1</InstanceID><ResourceType>4</ResourceType><VirtualQuantity>1024</VirtualQuantity><AllocationUnits>byte * 2^20</AllocationUnits></Item>
			</VirtualHardwareSection><Machine><Hardware>` + hardware + `</Hardware></Machine></VirtualSystem></Envelope>`
	}
	for _, c := range []struct {
		text         string
		local        bool
		offset       int32
		wantReported string
	}{
		{text: libvirt("")},
		{text: libvirt("<clock offset='utc'/>")},
		{text: libvirt("<clock offset='localtime'><timer name='rtc' tickpolicy='catchup'/></clock>"), local: true},
		{text: libvirt("<clock offset='variable' adjustment='-7200' basis='utc'/>"), offset: -7200},
		{text: libvirt("<clock offset='variable' adjustment='30' basis='localtime'/>"), local: true, offset: 30},
		{text: libvirt("<clock offset='timezone' timezone='Europe/Vienna'/>"), local: true, wantReported: zoneClock},
		{text: libvirt("<clock offset='absolute' start='0'/>"), wantReported: utcClock},
		{text: vmx(`guestOS = "debian11-64"`)},
		{text: vmx(`guestOS = "windows2019srv-64"`), local: true},
		{text: vmx("guestOS = \"windows9-64\"\nrtc.diffFromUTC = \"3600\""), offset: 3600},
		{text: "name: a\nmemory: 1024\nbios: ovmf\nostype: l26\n"},
		{text: "name: a\nmemory: 1024\nbios: ovmf\nostype: win10\n", local: true},
		{text: "name: a\nmemory: 1024\nbios: ovmf\nostype: win10\nlocaltime: 0\n"},
		{text: "name: a\nmemory: 1024\nbios: ovmf\nlocaltime: 1\n", local: true},
		{text: ovf("Debian GNU/Linux 12", "")},
		{text: ovf("Microsoft Windows Server 2019", ""), local: true},
		{text: strings.NewReplacer("OperatingSystemSection", "AnnotationSection", "<Machine", `<Machine OSType="Windows10_64"`).Replace(ovf("", "")), local: true},
		{text: ovf("Windows10_64", `<RTC localOrUTC="UTC"/>`)},
		{text: ovf("Debian_64", `<RTC localOrUTC="local"/>`), local: true},
	} {
		d := parse(t, c.text)
		wantReported := ""
		for _, l := range d.Left {
			if l.Why == zoneClock || l.Why == utcClock {
				wantReported = l.Why
			}
		}
		if d.LocalTime != c.local || d.ClockOffset != c.offset || wantReported != c.wantReported {
			t.Errorf("local time: %t, %d s, reported %q; want %t, %d s, %q of\n%s", d.LocalTime, d.ClockOffset, wantReported, c.local, c.offset, c.wantReported, c.text)
		}
	}
}

// A machine goes on showing the identity that it has at home, in the byte order in which its software reads it.
func TestIdentities(t *testing.T) {
	const id = "5c1d3b0e-52a7-4a8e-9d55-0c1f6f1f7a10"
	vmx := func(hardware, system string) string {
		return "displayName = \"a\"\nmemSize = \"1024\"\nfirmware = \"efi\"\nvirtualHW.version = \"" + hardware + "\"\nguestOS = \"" + system + "\"\nuuid.bios = \"5c 1d 3b 0e 52 a7 4a 8e-9d 55 0c 1f 6f 1f 7a 10\"\n"
	}
	libvirt := func(mode string) string {
		return `<domain><name>a</name><uuid>` + id + `</uuid><memory>1048576</memory><os firmware='efi'><smbios mode='` + mode + `'/></os><sysinfo type='smbios'>
			<bios><entry name='vendor'>LENOVO</entry></bios><system><entry name='manufacturer'>Fedora, Inc.</entry><entry name='serial'>42</entry><entry name='uuid'>` + id + `</entry></system>
			<baseBoard><entry name='serial'>43</entry></baseBoard><chassis><entry name='asset'>44</entry></chassis><oemStrings><entry>x</entry></oemStrings></sysinfo></domain>`
	}
	const serial = "VMware-5c 1d 3b 0e 52 a7 4a 8e-9d 55 0c 1f 6f 1f 7a 10"
	for name, c := range map[string]struct {
		text, uuid     string
		xmlDeclaration map[string]string
	}{
		"libvirt":                         {libvirt("sysinfo"), id, map[string]string{"bios-vendor": "LENOVO", "manufacturer": "Fedora, Inc.", "serial": "42", "board-serial": "43", "chassis-asset": "44"}},
		"libvirt, which does not show it": {libvirt("emulate"), id, nil},
		"VMware, new":                     {vmx("19", "debian12-64"), "0e3b1d5c-a752-8e4a-9d55-0c1f6f1f7a10", map[string]string{"serial": serial}},
		"VMware, old":                     {vmx("11", "debian8-64"), id, map[string]string{"serial": serial}},
		"VMware, old, Windows":            {vmx("11", "windows8srv-64"), "0e3b1d5c-a752-8e4a-9d55-0c1f6f1f7a10", map[string]string{"serial": serial}},
		"Proxmox":                         {"name: a\nmemory: 1024\nsmbios1: uuid=" + id + ",serial=42\n", id, map[string]string{"serial": "42"}},
		"Proxmox, coded":                  {"name: a\nmemory: 1024\nsmbios1: uuid=" + id + ",manufacturer=RGVsbCwgSW5jLg==,base64=1\n", id, map[string]string{"manufacturer": "Dell, Inc."}},
	} {
		if d := parse(t, c.text); d.UUID != c.uuid || !maps.Equal(d.SMBIOS, c.xmlDeclaration) {
			t.Errorf("%s: %s, %v; want %s, %v", name, d.UUID, d.SMBIOS, c.uuid, c.xmlDeclaration)
		}
	}
}
