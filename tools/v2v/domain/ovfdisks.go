package domain

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"strings"
)

// ovfDisks are the resource types that exporters use for disks: disk drive, storage extent (XenServer), logical disk
// (Hyper-V) and storage volume.
var ovfDisks = []string{"17", "19", "31", "32"}

// ovfRemovable are the floppy, CD and DVD drives, which can refer to a file in the archive without being disks.
var ovfRemovable = []string{"14", "15", "16"}

// isDisk reports whether an item is a disk, by its resource type or because it refers to an entry of the DiskSection.
func (o *ovf) isDisk(i *element, kind string) bool {
	if oneOf(kind, ovfDisks...) {
		return true
	}
	ref := i.child("HostResource").text()
	return strings.Contains(ref, "/disk/") && o.disks[lastOf(ref)] != nil && !oneOf(kind, ovfRemovable...)
}

// lastOf returns the id in a URI reference such as ovf:/disk/vmdisk1.
func lastOf(ref string) string {
	id := ref[strings.LastIndex(ref, "/")+1:]
	if plain, err := url.PathUnescape(id); err == nil {
		return plain
	}
	return id
}

// entry returns a disk's entry in the DiskSection, or nil. XenServer identifies it by the item's instance ID, and oVirt
// by its file.
func (o *ovf) entry(i *element, ref string) *element {
	if ref == "" {
		return o.disks[instance(i)]
	}
	if k := o.disks[ref[strings.LastIndex(ref, "/")+1:]]; k != nil {
		return k
	}
	if k := o.disks[lastOf(ref)]; k != nil {
		return k
	}
	return cmp.Or(o.inFile[ref], o.inFile[lastOf(ref)])
}

func (o *ovf) disk(i *element, name string) error {
	if len(o.Disks) == maxDevices {
		return fmt.Errorf("%w: it has more than %d disks", ErrDescription, maxDevices)
	}
	resource := i.child("HostResource")
	resource.ignore()
	ref := resource.text()
	disk := Disk{Name: name, Foreign: true, Boots: number(i.child("BootOrder")) == 1 || strings.Contains(i.child("Connection").text(), "bootable=true")}
	var file string
	switch k := o.entry(i, ref); {
	case k != nil:
		k.visited = true
		k.skip("format", "populatedSize", "uuid", "size", "actual_size", "vm_snapshot_id", "volume-format", "volume-type", "disk-interface", "disk-type", "description", "disk-alias",
			"wipe-after-delete", "pass-discard", "disk-description", "cinder_volume_type", "disk_storage_type", "allocationUnits")
		file = k.attr("fileRef")
		var err error
		if disk.SizeBytes, err = o.capacity(k); err != nil && file == "" { // otherwise the image gives the size
			return err
		}
		disk.Foreign = !oneOf(k.attr("disk-interface"), "virtio")
		disk.Boots = disk.Boots || oneOf(k.attr("boot"), "true")
		if parent := k.attr("parentRef"); parent != "" {
			return fmt.Errorf("%w: %q is a delta of the disk %q: export the VM without snapshots", ErrDescription, short(name), short(parent))
		}
	case strings.Contains(ref, "/file/"):
		file = lastOf(ref)
	case ref == "":
		if disk.SizeBytes = sizeOf(i); disk.SizeBytes == 0 {
			o.notef("disk "+name, "the definition specifies neither an image nor a size: if the VM has this disk, add it with `pollux guest create`")
			return nil
		}
	default:
		return fmt.Errorf("%w: %q refers to the undefined disk %q", ErrDescription, short(name), short(ref))
	}
	if err := o.image(&disk, file); err != nil {
		return err
	}
	on := o.buses[i.child("Parent").text()]
	disk.Foreign = disk.Foreign || on.kind != ""
	o.Disks = append(o.Disks, disk)
	o.slots = append(o.slots, diskSlot{bus: on, unit: number(i.child("AddressOnParent")), id: instance(i)})
	return nil
}

// sizeOf returns the size that an item declares for a blank disk, or 0 if it has none.
func sizeOf(i *element) uint64 {
	n, errCount := count(i, "")
	unit, errUnit := ovfUnit(cmp.Or(i.child("AllocationUnits").text(), i.child("VirtualQuantityUnits").text()))
	size, err := quantity(n, unit)
	if errCount != nil || errUnit != nil || err != nil {
		return 0
	}
	return size
}

// image sets the disk's source to the file reference id, unless id is empty.
func (o *ovf) image(disk *Disk, id string) error {
	if id == "" {
		return nil
	}
	f := o.files[id]
	if disk.Source = f.attr("href"); disk.Source == "" {
		return fmt.Errorf("%w: %q refers to the undefined file %q", ErrDescription, short(disk.Name), short(id))
	}
	f.visited, disk.Bundled = true, true
	if u, err := url.Parse(disk.Source); err == nil && u.Host != "" && oneOf(u.Scheme, "http", "https", "ftp") {
		disk.Source = path.Base(u.Path)
		disk.Elsewhere = "download it from " + short(u.Redacted()) + " to the directory of the VM definition"
	}
	return nil
}
