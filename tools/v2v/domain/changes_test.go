package domain

import (
	"errors"
	"flag"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/manual/generated"
)

var update = flag.Bool("update", false, "rewrite the generated blocks of the manual")

// The manual lists what the import prints.
func TestTheManualListsAllChanges(t *testing.T) {
	for block, system := range map[string]string{"windows": Windows, "linux": Linux} {
		var list strings.Builder
		for _, c := range Changes() {
			if text := map[string]string{Windows: c.Windows, Linux: c.Linux}[system]; text != "" {
				list.WriteString("- **" + c.What + "**: " + text + ".\n")
			}
		}
		generated.Check(t, "../../../docs/import.md", block, list.String(), *update)
	}
}

// What the VM's operating system will miss is reported for that system, whatever the description calls it.
func TestChangesOfASystem(t *testing.T) {
	vmx := func(system, lines string) string {
		return "guestOS = \"" + system + "\"\nmemSize = \"1024\"\nfirmware = \"efi\"\nethernet0.present = \"1\"\nethernet0.virtualDev = \"e1000e\"\n" + lines
	}
	libosinfo := func(id string) string {
		return `<domain><metadata><libosinfo:libosinfo><libosinfo:os id="` + id + `"/></libosinfo:libosinfo></metadata><memory unit="GiB">1</memory><os firmware="efi"/></domain>`
	}
	ovf := func(system string) string {
		return envelope("", `<OperatingSystemSection vmw:osType="`+system+`"/>`, gibibyte+`<Config key="firmware" value="efi"/>`)
	}
	for text, system := range map[string]string{
		vmx("windows2019srv-64", ""):                  Windows,
		vmx("winnetenterprise", ""):                   Windows,
		vmx("rhel9-64", ""):                           Linux,
		vmx("other5xlinux-64", ""):                    Linux,
		vmx("darwin19-64", ""):                        "",
		libosinfo("http://microsoft.com/win/2k19"):    Windows,
		libosinfo("http://debian.org/debian/12"):      Linux,
		libosinfo("http://freebsd.org/freebsd/13.0"):  "",
		ovf("windows9Server64Guest"):                  Windows,
		ovf("winNetEnterpriseGuest"):                  Windows,
		ovf("Ubuntu_64"):                              Linux,
		"memory: 1024\nbios: ovmf\nostype: win11\n":   Windows,
		"memory: 1024\nbios: ovmf\nostype: l26\n":     Linux,
		"memory: 1024\nbios: ovmf\nostype: solaris\n": "",
	} {
		d := parse(t, text)
		gotText := about(d, screen.What)
		if d.System != system || system != "" && gotText != screen.textFor(system) || system == "" && gotText != "" || (about(d, newSystem.What) != "") != (system == Windows) {
			t.Errorf("%q, not %q, and the notes are %v for\n%s", d.System, system, d.Left, text)
		}
	}
	disks := "scsi0:0.present = \"1\"\nscsi0:0.fileName = \"a.vmdk\"\nscsi0:1.present = \"1\"\nscsi0:1.fileName = \"b.vmdk\"\n"
	d := parse(t, vmx("windows2019srv-64", disks))
	if about(d, moreDisks.What) == "" || about(d, newNIC.What) == "" || !d.Nets[0].Foreign || !d.Disks[1].Foreign {
		t.Errorf("nothing is reported about disks and NICs: %v", d.Left)
	}
	// A virtio NIC is a new one for Windows, too.
	if d = parse(t, "memory: 1024\nbios: ovmf\nostype: win11\nnet0: virtio=BC:24:11:10:20:30,bridge=lan\n"); about(d, newNIC.What) != newNIC.Windows {
		t.Errorf("nothing is reported about the NIC: %v", d.Left)
	}
}

// A licence dongle never vanishes silently.
func TestUSBDevicesAreReported(t *testing.T) {
	vmx := func(line string) string { return "memSize = \"1024\"\nfirmware = \"efi\"\n" + line }
	vbox := func(inside string) string {
		return envelope("", `<vbox:Machine><Hardware><Firmware type="EFI"/>`+inside+`</Hardware></vbox:Machine>`, gibibyte)
	}
	for text, device := range map[string]string{
		vmx(`usb.autoConnect.device0 = "0x0529:0x0001"`):                                                                             "USB device 0529:0001",
		vmx(`usb.autoConnect.device0 = "0x529:0x1"`):                                                                                 "USB device 0529:0001",
		vmx(`usb.autoConnect.device1 = "vid:0529 pid:0001 autoclean:0"`):                                                             "USB device 0529:0001",
		vmx(`usb.autoConnect.device1 = "name:HASP vid:0529 pid:0001 path:1/0/1"`):                                                    "USB device 0529:0001",
		vmx(`usb.autoConnect.device0 = "path:5/7 autoclean:1"`):                                                                      "USB device path:5/7 autoclean:1",
		vmx("usb_xhci:4.present = \"TRUE\"\nusb_xhci:4.deviceType = \"disk\""):                                                       "USB device usb_xhci:4 disk",
		vmx("usb_xhci:4.present = \"TRUE\"\nusb_xhci:4.deviceType = \"hid\"\nusb.autoConnect.device0 = \"\""):                        "",
		machine(`<hostdev type="usb"><source><vendor id="0x0529"/><product id="0x0001"/></source></hostdev>`):                        "USB device 0529:0001",
		"memory: 1024\nbios: ovmf\nusb0: host=0529:0001,usb3=1\n":                                                                    "USB device 0529:0001",
		"memory: 1024\nbios: ovmf\nusb0: mapping=hasp\n":                                                                             "USB device hasp",
		"memory: 1024\nbios: ovmf\nusb0: spice\n":                                                                                    "",
		vbox(`<USB><DeviceFilters><DeviceFilter name="HASP" active="true" vendorId="0529" productId="0001"/></DeviceFilters></USB>`): "USB device 0529:0001 HASP",
		vbox(`<USBController><DeviceFilter name="HASP" active="true" vendorId="0529" productId="0001"/></USBController>`):            "USB device 0529:0001 HASP",
		vbox(`<USB><DeviceFilters><DeviceFilter name="HASP" active="false" vendorId="0529"/></DeviceFilters></USB>`):                 "",
	} {
		d := parse(t, text)
		if why := about(d, "USB device"); why != "" && device == "" || device != "" && about(d, device) != usbDevice.Windows {
			t.Errorf("%q is not reported, but %v, for\n%s", device, d.Left, text)
		}
	}
}

func TestAVMThatWasNotShutDownIsRefused(t *testing.T) {
	for text, want := range map[string]error{
		"memSize = \"1024\"\ncheckpoint.vmState = \"records-1.vmss\"\n":             ErrNotShutDown,
		"memSize = \"1024\"\ncleanShutdown = \"FALSE\"\n":                           ErrNotShutDown,
		"memSize = \"1024\"\ncleanShutdown = \"TRUE\"\ncheckpoint.vmState = \"\"\n": nil,
		"memory: 1024\nlock: suspended\n":                                           ErrNotShutDown,
		"memory: 1024\n[monday]\nvmstate: local:vm-1-state-monday\n":                nil,
	} {
		if _, err := Parse([]byte(text), Options{}); !errors.Is(err, want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// What a machine reads from its hypervisor is gone.
func TestWhatIsNotOnDisks(t *testing.T) {
	for text, what := range map[string]string{
		"memSize = \"1024\"\nguestinfo.userdata = \"I2Nsb3Vk\"\n": "guestinfo.userdata",
	} {
		if d := parse(t, text); about(d, what) == "" {
			t.Errorf("nothing is reported about the %s: %v", what, d.Left)
		}
	}
	if _, err := Parse([]byte("displayName = \"a\"\nencryption.data = \"x\"\n"), Options{}); err == nil || !strings.Contains(err.Error(), "encrypted") {
		t.Errorf("an encrypted machine: %v", err)
	}
}

func TestKernelsBeforeVirtio1(t *testing.T) {
	for name, want := range map[string]bool{
		"rhel6-64": true, "rhel6_64Guest": true, "http://redhat.com/rhel/6.10": true, "sles11-64": true, "other26xlinux-64": true,
		"rhel7-64": false, "centos64Guest": false, "centos-64": false, "Debian_64": false, "debian12-64": false, "rhel10-64": false,
	} {
		var d Domain
		if d.setSystem(name); d.LegacyVirtio != want {
			t.Errorf("%s: %t", name, d.LegacyVirtio)
		}
	}
	if d := parse(t, machine(`<disk type="file" model="virtio-transitional"><source file="/a"/><target dev="vda" bus="virtio"/></disk>`)); !d.LegacyVirtio {
		t.Error("a transitional disk is not noticed")
	}
}

func TestVMwareInterfaceNames(t *testing.T) {
	for slot, want := range map[string]string{"33": "ens33", "192": "ens192", "1184": "ens161", "-1": ""} {
		d := parse(t, envelope("", "", gibibyte+`<Item><ResourceType>10</ResourceType><Config key="slotInfo.pciSlotNumber" value="`+slot+`"/></Item>`))
		if d.Nets[0].Device != want {
			t.Errorf("slot %s: %q", slot, d.Nets[0].Device)
		}
	}
}
