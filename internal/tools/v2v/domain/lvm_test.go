package domain

import (
	"fmt"
	"strings"
	"testing"
)

func TestLVMDevicesFileIsTold(t *testing.T) {
	vmx := func(system string) string {
		return "guestOS = \"" + system + "\"\nmemSize = \"1024\"\nscsi0:0.present = \"1\"\nscsi0:0.fileName = \"a.vmdk\"\n"
	}
	for text, told := range map[string]bool{
		vmx("rhel9-64"): true, vmx("other-64"): true, vmx("windows2019srv-64"): false,
		"memory: 1024\nostype: l26\nscsihw: virtio-scsi-single\nscsi0: local:100/vm-100-disk-0.qcow2,size=8G\n": true,
	} {
		d := parse(t, text)
		for _, left := range []string{fmt.Sprint(d.Left), fmt.Sprint(d.OnNVMe(d.Left))} {
			if strings.Contains(left, "/etc/lvm/devices/system.devices") != told {
				t.Errorf("%s: %s", text, left)
			}
		}
	}
}
