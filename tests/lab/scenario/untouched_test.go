package scenario

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
	"github.com/pollux-ha/pollux/tools/v2v/linux"
)

func TestServerWithoutVirtioIsImported(t *testing.T) {
	importUntouched(t, "bios", "/dev/sda1 e1000e 512")
}

func TestServerWithOnlyPVSCSIIsConverted(t *testing.T) {
	importUntouched(t, "uefi", "/dev/vda2 virtio_net 512", "--convert")
}

// importScript runs "guest import" against a daemon of its own, in namespaces of this machine. In an emulated host, libguestfs would take hours.
const importScript = `set -e
[ ! -d /sys/module/kvm_pvm ] || mount --bind /dev/null /dev/kvm # it can't run the kernel of libguestfs, which then emulates
ip link set lo up
ip link add lan up type bridge
cat >pollux.toml <<END
name = "a"
state_dir = "$PWD/state"
run_dir = "$PWD/run"
cluster_address = "127.0.0.1:7700"
gossip_address = "127.0.0.1:7701"
replication_address = "127.0.0.1"
END
export POLLUX_SOCKET=$PWD/run/pollux.sock
./pollux init --config pollux.toml >daemon.log
./pollux host --config pollux.toml >>daemon.log 2>&1 &
until ./pollux guest create probe --hosts a --kernel builtin:ledger >/dev/null 2>&1; do kill -0 $!; sleep 1; done
before=$(cksum <debian.vmdk)
./pollux guest import debian debian.vmx --config pollux.toml --hosts a --bridge "VM Network=lan" -o json "$@"
test "$(cksum <debian.vmdk)" = "$before"
`

// importHere returns the guest and the disk that the import has made.
func (s *stage) importHere(firmware string, options []string) (raftstate.Spec, string) {
	ctx := s.Context()
	vmdk, err := images.VMware(ctx, artifacts.Shared(""), firmware, s.Logf)
	s.must("the machine is prepared under QEMU", err)
	dir, err := os.MkdirTemp("", "px") // sockets have short paths
	s.must("there is a directory", err)
	s.Cleanup(func() { os.RemoveAll(dir) })
	vmx := strings.NewReplacer("lsilogic", "pvscsi", `"512"`, `"320"`).Replace(biosVMX) + fmt.Sprintf("ethernet0.pciSlotNumber = \"192\"\nfirmware = %q\n", strings.TrimPrefix(firmware, "u"))
	s.must("it is described as VMware's", errors.Join(tool(ctx, "cp", vmdk, dir+"/debian.vmdk"), os.WriteFile(dir+"/debian.vmx", []byte(vmx), 0o600)))
	s.must("Pollux is built with the simulated KVM", tool(ctx, "go", "build", "-C", artifacts.Root(), "-trimpath", "-tags", "simkvm", "-ldflags", "-s -w", "-o", dir+"/pollux", "./cmd/pollux"))
	cmd := exec.CommandContext(ctx, "unshare", append([]string{"--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", importScript, "sh"}, options...)...)
	cmd.Dir, cmd.Stderr = dir, s.Output()
	out, err := cmd.Output()
	var result struct {
		Verdict string
		Guest   struct{ Spec raftstate.Spec }
		Left    []domain.Left `json:"left_out"`
	}
	s.must("it is imported, and the source is unchanged", cmp.Or(err, json.Unmarshal(out, &result)))
	if s.Log(result.Verdict, result.Left); !strings.HasPrefix(result.Verdict, "The guest should boot, with") {
		s.FailNow()
	}
	return result.Guest.Spec, dir + "/state/guests/debian/disk0.raw"
}

// importUntouched imports a server of images.VMware. It must boot, be reachable by its old interface name, and keep PostgreSQL's connections
// and transactions through a power cut. devices are its root device, its NIC's driver and its physical sector size.
func importUntouched(t *testing.T, firmware, devices string, options ...string) {
	lab.Need(t)
	if err := linux.CheckConverter(); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	s, ctx := emptyStage(t), t.Context()
	spec, file := s.importHere(firmware, options)
	data := map[string]string{"pollux/guests/" + guestName + "/disk0.raw": file}
	s.open(lab.Options{Firmware: true, MemoryMiB: 1536, Hosts: []lab.HostOptions{{Name: "a", Data: data}, {Name: "b", Data: data}}})
	disk, nic, b := spec.Disks[0], spec.Nets[0], s.lab.Host("b")
	s.markOldCopy(b)
	s.must("the lab has the same guest", s.cluster.Create(ctx, guestName, "--firmware", spec.Firmware, "--memory", fmt.Sprint(spec.MemoryBytes),
		"--disk", fmt.Sprintf("size=%d,bus=%s,physical-block=%d", disk.SizeBytes, cmp.Or(disk.Bus, raftstate.BusVirtio), disk.PhysicalBlock),
		"--net", fmt.Sprintf("%s,mac=%s,model=%s,slot-number=%d", nic.Bridge, nic.MAC, cmp.Or(nic.Model, raftstate.NICVirtio), nic.SlotNumber)))
	s.must("host b is off while the guest boots", b.PowerOff(ctx))
	s.startGuest()
	s.trustClients()
	s.must("host b is on again", b.PowerOn(ctx))
	s.protected()

	l := s.startLoad()
	l.more(20)
	s.pullPlug()
	l.more(20)
	l.end()
	l.check(ctx)
	gotDevices, err := s.ssh(ctx, `echo $(findmnt -no SOURCE /) $(basename $(readlink /sys/class/net/ens192/device/driver)) $(cat /sys/block/?da/queue/physical_block_size)
fstrim / || echo no TRIM
! dmesg | grep -E 'exception Emask|I/O error|Unit Hang|Reset adapter|nobody cared|WARNING: CPU'`)
	if err != nil || strings.TrimSpace(gotDevices) != devices {
		t.Errorf("the guest reports %q, want %q: %v", gotDevices, devices, err)
	}
}
