package hostcheck

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// From include/uapi/linux/ethtool.h.
const (
	ethtoolStrings   = 0x1b // ETHTOOL_GSTRINGS
	ethtoolSetSize   = 0x37 // ETHTOOL_GSSET_INFO
	ethtoolFeatures  = 0x3a // ETHTOOL_GFEATURES
	featureNames     = 4    // ETH_SS_FEATURES
	featureNameBytes = 32   // ETH_GSTRING_LEN
	maxFeatures      = 256  // there are about 60
)

// ethtool issues SIOCETHTOOL on an interface. data points to a structure that starts with the command number.
func ethtool(fd int, name string, data unsafe.Pointer) error {
	var request struct {
		name [unix.IFNAMSIZ]byte
		data unsafe.Pointer
		_    [16]byte // pads to the size of struct ifreq
	}
	if len(name) >= len(request.name) {
		return unix.EINVAL
	}
	copy(request.name[:], name)
	request.data = data
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); e != 0 {
		return e
	}
	return nil
}

// nicFeatures returns the offloads of an interface, or nil if it does not report them.
func nicFeatures(name string) map[string]feature {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	size := struct {
		command, reserved uint32
		mask              uint64
		count             [1]uint32
	}{command: ethtoolSetSize, mask: 1 << featureNames}
	if ethtool(fd, name, unsafe.Pointer(&size)) != nil || size.mask == 0 || size.count[0] > maxFeatures {
		return nil
	}
	n := size.count[0]
	texts := struct {
		command, set, count uint32
		names               [maxFeatures][featureNameBytes]byte
	}{command: ethtoolStrings, set: featureNames, count: n}
	bits := struct {
		command, blocks uint32
		features        [maxFeatures / 32]struct{ available, requested, active, never uint32 }
	}{command: ethtoolFeatures, blocks: (n + 31) / 32}
	if ethtool(fd, name, unsafe.Pointer(&texts)) != nil || ethtool(fd, name, unsafe.Pointer(&bits)) != nil {
		return nil
	}
	features := make(map[string]feature, n)
	for i := range n {
		block, bit := bits.features[i/32], uint32(1)<<(i%32)
		features[unix.ByteSliceToString(texts.names[i][:])] = feature{available: block.available&bit != 0, on: block.active&bit != 0}
	}
	return features
}
