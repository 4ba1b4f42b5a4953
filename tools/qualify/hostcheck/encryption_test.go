package hostcheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

func TestEncryptionThroughStacks(t *testing.T) {
	files := map[string]string{
		"b/sda/sda1/partition": "1", "b/sdb/size": "1", "b/mirror/p1/partition": "1",
		"b/luks/dm/uuid": "CRYPT-LUKS2-1-a", "b/old/dm/uuid": "CRYPT-LUKS1-2-b", "b/top/dm/uuid": "CRYPT-LUKS2-3-c", "b/pooled/dm/uuid": "CRYPT-LUKS2-4-d",
		"b/lv/dm/uuid": "LVM-x", "b/integrity/dm/uuid": "CRYPT-INTEGRITY-e",
		"sys/fs/btrfs/id/devices/pooled": "-> ../../../../../b/pooled", "sys/fs/btrfs/id/devices/sdb": "-> ../../../../../b/sdb",
	}
	for device, members := range map[string]string{
		"luks": "sda/sda1", "old": "sdb", "mirror": "luks old", "lv": "mirror/p1", "extended": "luks sdb", "raid": "sda/sda1 sdb", "top": "raid", "integrity": "sdb",
	} {
		for m := range strings.FieldsSeq(members) {
			files["b/"+device+"/slaves/"+strings.ReplaceAll(m, "/", "")] = "-> ../../" + m
		}
	}
	s := tree(t, files)
	for device, want := range map[string]string{
		"lv": "encrypted with LUKS1, LUKS2", "top": "encrypted with LUKS2", "raid": "not encrypted", "integrity": "not encrypted",
		"extended": "only partly encrypted: data reaches sdb", "pooled": "only partly encrypted: data reaches sdb", "nfs": "unknown",
	} {
		checks := hostrules.Disk{Encryption: s.encryption("b/" + device)}.Checks()
		if c := checks[slices.IndexFunc(checks, func(c qualify.Check) bool { return c.ID == "disk.encryption" })]; !strings.HasPrefix(c.Seen, want) {
			t.Errorf("%s: %+v, want %q", device, c, want)
		}
	}
}

func TestReflinksAreProbed(t *testing.T) {
	for fileSystem, want := range map[string]bool{"xfs": true, "ext4": false} {
		d := system("/").disk(t.Context(), loopdev.Mount(t, fileSystem, 512<<20), "state_dir")
		if d.Problem != "" || d.Reflinks != want || len(d.Encryption.Unencrypted) != 1 {
			t.Errorf("%s: reflinks %v, %+v, %s", fileSystem, d.Reflinks, d.Encryption, d.Problem)
		}
	}
}
