package raftstate

import "testing"

func TestBlocks(t *testing.T) {
	for _, c := range []struct {
		given             DiskSpec
		logical, physical uint32
		ok                bool
	}{
		{DiskSpec{SizeBytes: 512}, 512, 4096, true},
		{DiskSpec{SizeBytes: 8192, LogicalBlock: 4096}, 4096, 4096, true},
		{DiskSpec{SizeBytes: 8192, LogicalBlock: 512, PhysicalBlock: 512}, 512, 512, true},
		{DiskSpec{SizeBytes: 8192, LogicalBlock: 4096, PhysicalBlock: 65536}, 4096, 65536, true},
		{DiskSpec{SizeBytes: 8192, LogicalBlock: 4096, PhysicalBlock: 512}, 4096, 4096, false},
		{DiskSpec{SizeBytes: 512 * 9, LogicalBlock: 4096}, 4096, 4096, false},
		{DiskSpec{SizeBytes: 8192, LogicalBlock: 1024}, 1024, 4096, false},
		{DiskSpec{SizeBytes: 8192, PhysicalBlock: 5000}, 512, 5000, false},
		{DiskSpec{SizeBytes: 8192, PhysicalBlock: 1 << 17}, 512, 1 << 17, false},
	} {
		logical, physical := c.given.Blocks()
		if err := c.given.CheckBlocks(); logical != c.logical || physical != c.physical || (err == nil) != c.ok {
			t.Errorf("%+v: blocks of %d and %d bytes, %v", c.given, logical, physical, err)
		}
	}
}
