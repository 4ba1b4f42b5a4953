package lab

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// deviceWatcher repeatedly prints which NICs the guest has, and which disks besides the first. It writes a word to a
// disk that has none, reads it bypassing the cache, and sends on each NIC.
const deviceWatcher = `while :; do
	has=
	for d in /sys/block/vd[b-z]; do
		[ -e $d ] || continue
		dev=/dev/${d##*/}
		word() { dd if=$dev bs=512 count=1 iflag=direct 2>/dev/null | head -c 4; }
		if [ -b $dev ] && [ "$(word)" != kept ]; then printf kept | dd of=$dev conv=fsync 2>/dev/null; fi
		has="$has ${d##*/}=$(cat $d/serial),$(cat $d/size),$(word)"
	done
	for n in /sys/class/net/eth*; do
		[ -e $n ] || continue
		ifconfig ${n##*/} up && udhcpc -n -t 1 -T 1 -i ${n##*/} -s /bin/true >/dev/null 2>&1
		has="$has ${n##*/}=$(cat $n/address)"
	done
	dmesg -c -r | grep -E '^<[0-2]>|WARNING: CPU|ACPI.*(Error|Warning)|BAR.*(no space|failed)' | sed 's/^/guest: complains: /'
	echo "devices:$has;"
	sleep 1
done
`

// A stock kernel sees a disk and a NIC come and go, and keeps them when it resumes from a saved state and across a
// reset.
func TestStockKernelTakesHotPlug(t *testing.T) {
	needTools(t)
	for _, from := range []string{"kernel", "uefi"} {
		t.Run(from, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), CPU("").Long(15*time.Minute))
			defer cancel()
			kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
			if err != nil {
				t.Fatal(err)
			}
			plugger, err := artifacts.Binary(ctx, "./tests/lab/plugger")
			if err != nil {
				t.Fatal(err)
			}
			files, argv := map[string]string{"/bin/plugger": plugger}, []string{"plugger", "/disk"}
			if from == "kernel" {
				for name, file := range scripted(ctx, t, deviceWatcher, nil) {
					files["/"+name] = file
				}
				argv = []string{"plugger", "/vmlinuz", "/guest.cpio", CPU("").GuestCmdline()}
			} else if _, err := firmware.ReadImage("", ""); err != nil {
				t.Skipf("needs lab: %v", err)
			} else {
				files["/disk"], files[firmware.DefaultCode], files[firmware.DefaultVars] = systemDisk(t, kernel, deviceWatcher), firmware.DefaultCode, firmware.DefaultVars
			}
			out := &transcript{}
			err = LoneForFirmware(ctx, files, t.Logf, func(m *emulator.Machine) error {
				return m.Run(ctx, emulator.Command{Argv: argv, Stdin: strings.NewReader(""), Stdout: io.MultiWriter(out, t.Output()), Stderr: out})
			})
			if err != nil || strings.Contains(out.String(), "guest: complains") {
				t.Errorf("%v, or the guest complains", err)
			}
		})
	}
}
