package domain

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// item is a device in an OVF: fields are pairs of a name and a value.
func item(attrs string, fields ...string) string {
	s := "<Item " + attrs + ">"
	for i := 0; i < len(fields); i += 2 {
		s += "<rasd:" + fields[i] + ">" + fields[i+1] + "</rasd:" + fields[i] + ">"
	}
	return s + "</Item>"
}

func memoryItem(attrs, quantity, unit string) string {
	return item(attrs, "InstanceID", "2", "ElementName", "memory", "ResourceType", "4", "VirtualQuantity", quantity, "AllocationUnits", unit)
}

func diskItem(id, parent, unit, disk string) string {
	return item("", "InstanceID", id, "ElementName", "disk "+id, "ResourceType", "17", "Parent", parent, "AddressOnParent", unit, "HostResource", disk)
}

// envelope is an OVF with the disks d1 to d3, of which the last one has no file.
func envelope(top, system, items string) string {
	return `<Envelope xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
<References><File ovf:id="f1" ovf:href="one.vmdk"/><File ovf:id="f2" ovf:href="two.vmdk"/></References>
<DiskSection><Disk ovf:diskId="d1" ovf:fileRef="f1" ovf:capacity="4194304"/><Disk ovf:diskId="d2" ovf:fileRef="f2" ovf:capacity="8" ovf:capacityAllocationUnits="byte * 2^20"/>
<Disk ovf:diskId="d3" ovf:capacity="${size}" ovf:capacityAllocationUnits="byte * 2^30"/></DiskSection>` + top + `
<VirtualSystem ovf:id="m"><ProductSection><Property ovf:key="size" ovf:value="3"/></ProductSection>` + system + `<VirtualHardwareSection>` + items + `</VirtualHardwareSection></VirtualSystem></Envelope>`
}

var gibibyte = memoryItem("", "1024", "byte * 2^20")

func TestOVFMemory(t *testing.T) {
	for _, c := range []struct {
		quantity, unit string
		want           uint64
	}{
		{"2048", "byte * 2^20", 2 << 30}, {"2", "byte * 2 ^ 30", 2 << 30}, {"2048", "MegaBytes", 2 << 30}, {"2097152", "byte * 1024", 2 << 30}, {"2", "GB", 2 << 30},
		{"2048", "byte*2^10*2^10", 2 << 30}, {"2147483648", "byte", 2 << 30}, {"2", "byte * 10^9", 1908 << 20},
		{"2048", "", 2 << 30}, {"2147483648", "", 2 << 30}, // without a unit, but there is only one that can be meant
	} {
		if d := parse(t, envelope("", "", memoryItem("", c.quantity, c.unit))); d.MemoryBytes != c.want {
			t.Errorf("%s %q: %d bytes, not %d", c.quantity, c.unit, d.MemoryBytes, c.want)
		}
	}
	for _, c := range [][2]string{{"4194304", ""}, {"1", "acre"}, {"1", "acre * 2^0"}, {"1", "byte * 2^90"}, {"1", "byte * 0"}, {"99999999999", "byte * 2^50"}, {"much", "byte"}} {
		if _, err := Parse([]byte(envelope("", "", memoryItem("", c[0], c[1]))), Options{}); !errors.Is(err, ErrDescription) {
			t.Errorf("%s %q: %v", c[0], c[1], err)
		}
	}
}

// The caller can specify a VM's memory size if the description does not.
func TestMemoryThatIsNotDescribed(t *testing.T) {
	for text, want := range map[string]uint64{envelope("", "", ""): 2 << 30, envelope("", "", gibibyte): 1 << 30} {
		if d, err := Parse([]byte(text), Options{MemoryBytes: 2 << 30}); err != nil || d.MemoryBytes != want {
			t.Errorf("%+v, %v, and not %d bytes", d, err, want)
		}
	}
}

func TestOVFConfigurations(t *testing.T) {
	cpus := func(attrs, n string) string {
		return item(attrs, "InstanceID", "1", "ElementName", "CPUs", "ResourceType", "3", "VirtualQuantity", n)
	}
	items := gibibyte + cpus("", "1") + cpus(`ovf:configuration="middle large"`, "4") + cpus(`ovf:configuration="huge"`, "16") + cpus(`ovf:bound="max"`, "32")
	offer := `<DeploymentOptionSection><Configuration ovf:id="small"/><Configuration ovf:id="middle" %s/><Configuration ovf:id="huge"/></DeploymentOptionSection>`
	for _, c := range []struct {
		marked, wanted string
		cpus           int
	}{{"", "", 1}, {`ovf:default="true"`, "", 4}, {`ovf:default="true"`, "huge", 16}, {"", "small", 1}} {
		d, err := Parse([]byte(envelope(fmt.Sprintf(offer, c.marked), "", items)), Options{Configuration: c.wanted})
		if err != nil || d.CPUs != c.cpus {
			t.Errorf("%+v: %+v, %v", c, d, err)
		} else if about(d, "configuration") == "" {
			t.Errorf("%+v: nothing is reported about the others", c)
		}
	}
	if _, err := Parse([]byte(envelope("", "", items)), Options{Configuration: "huge"}); !errors.Is(err, ErrDescription) {
		t.Errorf("one that is not offered: %v", err)
	}
}

func TestOVFDisks(t *testing.T) {
	buses := item("", "InstanceID", "10", "ResourceType", "6", "Address", "1") + item("", "InstanceID", "11", "ResourceType", "6", "Address", "0")
	d := parse(t, envelope("", "", gibibyte+buses+diskItem("20", "10", "0", "ovf:/disk/d1")+diskItem("21", "11", "1", "/disk/d3")+diskItem("22", "11", "0", "ovf://disk/d2")))
	want := []Disk{{Name: "disk 22", Foreign: true, Source: "two.vmdk", Bundled: true, SizeBytes: 8 << 20}, {Name: "disk 21", Foreign: true, SizeBytes: 3 << 30}, {Name: "disk 20", Foreign: true, Source: "one.vmdk", Bundled: true, SizeBytes: 4 << 20}}
	if !reflect.DeepEqual(d.Disks, want) || d.Disks[1].Source != "" || d.Disks[1].Elsewhere != "" {
		t.Errorf("got  %+v\nwant %+v", d.Disks, want)
	}
	d = parse(t, envelope("", `<BootOrderSection vmw:instanceId="21" vmw:type="disk"/>`, gibibyte+diskItem("20", "", "0", "ovf:/disk/d1")+diskItem("21", "", "1", "ovf:/disk/d2")))
	if d.Disks[0].Source != "two.vmdk" || about(d, "boot order") == "" {
		t.Errorf("by boot order: %+v", d)
	}
	if d = parse(t, envelope("", "", gibibyte+diskItem("20", "", "0", "ovf:/disk/d1"))); about(d, `<Disk diskId="d2">`) == "" || about(d, `<File href="two.vmdk">`) == "" {
		t.Errorf("disks that no device is are lost: %v", d.Left)
	}
	nameless := strings.NewReplacer("disk 20", "", "disk 21", "", "disk 22", "").Replace(diskItem("20", "", "0", "/d1") + diskItem("21", "", "1", "/d2") + diskItem("22", "", "2", "/d3"))
	if d = parse(t, envelope("", "", gibibyte+nameless)); d.Disks[0].Name != "disk" || d.Disks[1].Name != "disk (2)" || d.Disks[2].Name != "disk (3)" {
		t.Errorf("disks without names: %+v", d.Disks)
	}
	for name, text := range map[string]string{
		"an unknown disk": envelope("", "", gibibyte+diskItem("20", "", "0", "ovf:/disk/d9")),
		"a lost file":     strings.Replace(envelope("", "", gibibyte+diskItem("20", "", "0", "ovf:/disk/d1")), `ovf:href="one.vmdk"`, "", 1),
		"a snapshot":      strings.Replace(envelope("", "", gibibyte+diskItem("20", "", "0", "ovf:/disk/d1")), `ovf:diskId="d1"`, `ovf:diskId="d1" ovf:parentRef="d2"`, 1),
	} {
		if _, err := Parse([]byte(text), Options{}); !errors.Is(err, ErrDescription) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Other tools give disks different resource types than VMware does, and name them in other ways.
func TestOVFDisksOfOthers(t *testing.T) {
	other := func(kind string, fields ...string) string {
		return item("", append([]string{"InstanceID", "d2", "ElementName", "disk", "ResourceType", kind}, fields...)...)
	}
	for name, c := range map[string]struct {
		item string
		want Disk
	}{
		"Hyper-V":          {other("31", "HostResource", "ovf:/disk/d1"), Disk{Source: "one.vmdk", SizeBytes: 4 << 20}},
		"a volume":         {other("32", "HostResource", "ovf:/disk/d1"), Disk{Source: "one.vmdk", SizeBytes: 4 << 20}},
		"XenServer":        {other("19", "Connection", "device=0,bootable=true,mode=rw"), Disk{Source: "two.vmdk", SizeBytes: 8 << 20, Boots: true}},
		"an unknown type":  {other("4711", "HostResource", "ovf:/disk/d1"), Disk{Source: "one.vmdk", SizeBytes: 4 << 20}},
		"its file":         {other("17", "HostResource", "ovf:/file/f1"), Disk{Source: "one.vmdk", SizeBytes: 4 << 20}},
		"a file alone":     {other("17", "HostResource", "ovf:/file/f3"), Disk{Source: "three%20.img"}},
		"the file's id":    {other("17", "HostResource", "f2"), Disk{Source: "two.vmdk", SizeBytes: 8 << 20}},
		"an escaped id":    {other("17", "HostResource", "ovf:/disk/%64%31"), Disk{Source: "one.vmdk", SizeBytes: 4 << 20}},
		"a new one":        {strings.Replace(other("17", "VirtualQuantity", "2", "AllocationUnits", "byte * 2^30"), ">d2<", ">9<", 1), Disk{SizeBytes: 2 << 30}},
		"one on a website": {other("17", "HostResource", "ovf:/file/f4"), Disk{Source: "four .img", Elsewhere: "download it from https://example.org/four%20.img to the directory of the VM definition"}},
	} {
		text := strings.Replace(envelope("", "", gibibyte+c.item), "</References>", `<File ovf:id="f3" ovf:href="three%20.img"/><File ovf:id="f4" ovf:href="https://example.org/four%20.img"/></References>`, 1)
		c.want.Name, c.want.Bundled, c.want.Foreign = "disk", c.want.Source != "", true // none is declared as virtio
		if d := parse(t, text); len(d.Disks) != 1 || d.Disks[0] != c.want {
			t.Errorf("%s:\ngot  %+v\nwant %+v", name, d.Disks, c.want)
		}
	}
	// A drive that holds a file of the archive is none, and neither is what has neither image nor size.
	d := parse(t, envelope("", "", gibibyte+other("15", "HostResource", "ovf:/disk/d1")+strings.Replace(other("17"), ">d2<", ">9<", 1)))
	if len(d.Disks) != 0 || about(d, "resource type 15") == "" || about(d, "disk disk") == "" {
		t.Errorf("%+v", d)
	}
}

// Where the addresses and the firmware are depends on who has written the file.
func TestOVFDialects(t *testing.T) {
	nicItem := item("", "InstanceID", "30", "ResourceType", "10", "Connection", "lan", "AutomaticAllocation", "true")
	for name, c := range map[string]struct {
		system, items string
		net           Net
		firmware      bool
	}{
		"VMware": {"", nicItem + `<vmw:Config vmw:key="firmware" vmw:value="efi"/>`, Net{Network: "lan"}, true},
		"VirtualBox": {`<vbox:Machine><Hardware><Firmware type="EFI"/><Network><Adapter enabled="false" MACAddress="080027000000"/><Adapter enabled="true" cable="false" MACAddress="080027A1B2C3"/></Network></Hardware></vbox:Machine>`,
			nicItem, Net{Network: "lan", MAC: "08:00:27:a1:b2:c3", Unplugged: true}, true},
		"vCloud": {`<vcloud:NetworkConnectionSection><vcloud:NetworkConnection><vcloud:NetworkConnectionIndex>0</vcloud:NetworkConnectionIndex><vcloud:MACAddress>00:50:56:01:02:03</vcloud:MACAddress></vcloud:NetworkConnection></vcloud:NetworkConnectionSection>`,
			nicItem, Net{Network: "lan", MAC: "00:50:56:01:02:03"}, false},
		"oVirt": {"<BiosType>3</BiosType><TemplateId/><VmType>1</VmType>", strings.Replace(nicItem, "</Item>", "<rasd:MACAddress>00:1a:4a:01:02:03</rasd:MACAddress></Item>", 1), Net{Network: "lan", MAC: "00:1a:4a:01:02:03"}, true},
	} {
		d := parse(t, envelope("", c.system, gibibyte+c.items))
		if c.net.Foreign = true; len(d.Nets) != 1 || d.Nets[0] != c.net || d.Firmware != c.firmware || c.firmware != (about(d, "BIOS boot") == "") {
			t.Errorf("%s: %+v", name, d)
		}
	}
	for name, system := range map[string]string{
		"VMware":     `<OperatingSystemSection vmw:osType="armDebian12_64Guest"/>`,
		"VirtualBox": `<vbox:Machine OSType="Debian_arm64"/>`,
	} {
		if _, err := Parse([]byte(envelope("", system, gibibyte)), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), "arm64") {
			t.Errorf("%s on ARM: %v", name, err)
		}
	}
}

func TestOldOVF(t *testing.T) {
	text := envelope("", "", gibibyte+diskItem("20", "", "0", "f1"))
	for _, s := range [][2]string{{"<DiskSection>", `<Section xsi:type="ovf:DiskSection_Type">`}, {"</DiskSection>", "</Section>"},
		{"<VirtualHardwareSection>", `<Section xsi:type="VirtualHardwareSection_Type">`}, {"</VirtualHardwareSection>", "</Section>"},
		{"<VirtualSystem ", `<Content xsi:type="ovf:VirtualSystem_Type" `}, {"</VirtualSystem>", "</Content>"}} {
		text = strings.Replace(text, s[0], s[1], 1)
	}
	if d := parse(t, text); d.MemoryBytes != 1<<30 || !reflect.DeepEqual(sources(d), []string{"one.vmdk"}) {
		t.Errorf("%+v", d)
	}
}

func TestOVFCollections(t *testing.T) {
	one := envelope("", "", gibibyte)
	system := one[strings.Index(one, "<VirtualSystem "):strings.Index(one, "</Envelope>")]
	several := strings.Replace(one, system, "<VirtualSystemCollection><Name>all</Name>"+system+"<VirtualSystemCollection>"+strings.Replace(system, `id="m"`, `id="n"`, 1)+
		"</VirtualSystemCollection></VirtualSystemCollection>", 1)
	if d := parse(t, strings.Replace(one, system, "<VirtualSystemCollection>"+system+"</VirtualSystemCollection>", 1)); d.Name != "m" {
		t.Errorf("one in a collection: %+v", d)
	}
	if _, err := Parse([]byte(several), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), `["m" "n"]`) {
		t.Errorf("two in a collection: %v", err)
	}
	if d, err := Parse([]byte(several), Options{Machine: "n"}); err != nil || d.Name != "n" || about(d, `VM "m"`) == "" {
		t.Errorf("the second one: %+v, %v", d, err)
	}
	// VMs with the same name are distinguished by their ids.
	alike := strings.ReplaceAll(several, "<VirtualHardwareSection>", "<Name>records</Name><VirtualHardwareSection>")
	if _, err := Parse([]byte(alike), Options{}); !errors.Is(err, ErrDescription) || !strings.Contains(err.Error(), `select one with --machine: ["m" "n"]`) {
		t.Errorf("two of one name: %v", err)
	}
	if d, err := Parse([]byte(alike), Options{Machine: "n"}); err != nil || d.Name != "records" || about(d, `VM "m"`) == "" {
		t.Errorf("the second one of that name: %+v, %v", d, err)
	}
}

func TestOVFKeepsBootDiskAndNICOrder(t *testing.T) {
	nic := func(at string) string { return item("", "ResourceType", "10", "AddressOnParent", at, "Connection", at) }
	scsi := func(n string) string { return item("", "InstanceID", "1"+n, "ResourceType", "6", "Address", n) }
	d := parse(t, envelope("", "", nic("10")+gibibyte+scsi("0")+scsi("1")+nic("7")+diskItem("20", "10", "0", "ovf:/disk/d1")+
		diskItem("21", "11", "2", "ovf:/disk/d2")+`<vmw:ExtraConfig vmw:key="bios.hddOrder" vmw:value="sata0:0, scsi1:2,scsi0:0"/>`))
	if d.Disks[0].Name != "disk 21" || d.Nets[0].Network != "7" || d.Nets[1].Network != "10" {
		t.Errorf("%+v, %+v", d.Disks, d.Nets)
	}
}
