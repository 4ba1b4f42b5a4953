package checkpoint

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	"golang.org/x/sys/cpu"
)

// A patch holds the 64-bit words that changed in a page, which is divided into 16 groups of 32 words:
//
//	changed groups u16 | for each of them its changed words u32 | those words
const (
	groupWords = 32
	groupBytes = groupWords * wordBytes
	pageGroups = PageSize / groupBytes

	// maxPatchWords limits a patch. A page with more changes is cheaper to send whole.
	maxPatchWords = 384
	maxPatchBytes = 2 + 4*pageGroups + maxPatchWords*wordBytes
	// rewritten is the length that makePatch returns for a page that exceeds the limit.
	rewritten = -1
)

type pageBytes = [PageSize]byte

var vectorized = cpu.X86.HasAVX2 && cpu.X86.HasBMI1 && cpu.X86.HasPCLMULQDQ && cpu.X86.HasSSE42 && cpu.X86.HasPOPCNT

// makePatch writes the patch that turns cached into page, and updates cached and its CRC-32C. It returns the patch's
// length, which is 0 for equal pages, or it returns rewritten and leaves cached unchanged.
//
// A disk read may be writing to page concurrently. The patch, cached and crc are consistent even then.
func makePatch(out *[maxPatchBytes]byte, cached, page *pageBytes, crc *uint32) int {
	if vectorized {
		return makePatchAVX2(out, cached, page, crc)
	}
	return makePatchPortable(out, cached, page, crc)
}

//go:noescape
func makePatchAVX2(out *[maxPatchBytes]byte, cached, page *pageBytes, crc *uint32) int

func makePatchPortable(out *[maxPatchBytes]byte, cached, page *pageBytes, crc *uint32) int {
	var set [PageSize / blockBytes]uint64
	if !differByWord(set[:], cached[:], page[:]) {
		return 0
	}
	patch, groups, words := out[:2], uint16(0), 0
	for g := range pageGroups {
		if mask := uint32(set[g/2] >> (g % 2 * groupWords)); mask != 0 {
			patch, groups, words = binary.LittleEndian.AppendUint32(patch, mask), groups|1<<g, words+bits.OnesCount32(mask)
		}
	}
	if words > maxPatchWords {
		return rewritten
	}
	binary.LittleEndian.PutUint16(patch, groups)
	for i, mask := range set {
		for ; mask != 0; mask &= mask - 1 {
			patch = append(patch, page[i*blockBytes+bits.TrailingZeros64(mask)*wordBytes:][:wordBytes]...)
		}
	}
	applyPatchPortable(cached, patch)
	*crc = crc32.Checksum(cached[:], castagnoli)
	return len(patch)
}

// patchLength validates the patch at the start of b and returns its length, or 0 if it is malformed.
func patchLength(b []byte) int {
	if len(b) < 2 {
		return 0
	}
	header := 2 + 4*bits.OnesCount16(binary.LittleEndian.Uint16(b))
	if header == 2 || header > len(b) {
		return 0
	}
	n := header
	for at := 2; at < header; at += 4 {
		mask := binary.LittleEndian.Uint32(b[at : at+4 : at+4])
		if mask == 0 {
			return 0
		}
		n += wordBytes * bits.OnesCount32(mask)
	}
	if n > len(b) {
		return 0
	}
	return n
}

// applyPatch applies a patch that patchLength has accepted.
func applyPatch(page *pageBytes, patch []byte) {
	if vectorized {
		applyPatchBMI(page, &patch[0])
		return
	}
	applyPatchPortable(page, patch)
}

//go:noescape
func applyPatchBMI(page *pageBytes, patch *byte)

func applyPatchPortable(page *pageBytes, patch []byte) {
	groups := binary.LittleEndian.Uint16(patch)
	words := patch[2+4*bits.OnesCount16(groups):]
	for masks := patch[2:]; groups != 0; groups, masks = groups&(groups-1), masks[4:] {
		group := page[bits.TrailingZeros16(groups)*groupBytes:]
		for mask := binary.LittleEndian.Uint32(masks); mask != 0; mask, words = mask&(mask-1), words[wordBytes:] {
			copy(group[bits.TrailingZeros32(mask)*wordBytes:], words[:wordBytes])
		}
	}
}

// pageCRC returns a page's CRC-32C. Code specialized for this length needs half the instructions of hash/crc32.
func pageCRC(page *pageBytes) uint32 {
	if vectorized {
		return pageCRCUnrolled(page)
	}
	return crc32.Checksum(page[:], castagnoli)
}

//go:noescape
func pageCRCUnrolled(page *pageBytes) uint32

// prefetch starts loading the page that is needed next, because the CPU's prefetcher stops at page boundaries. It never
// faults.
//
//go:noescape
func prefetch(page *pageBytes)

// crcFactors lets the assembly code update a CRC from the changed words alone, because a CRC is linear. The factor of
// word i is x^(64*(511-i) - 33) modulo the polynomial: its distance from the end of the page, minus the shift of a
// carry-less multiplication of bit-reflected values. The last element pads a 16-byte load.
var crcFactors = func() (factors [PageSize/wordBytes + 1]uint64) { //nolint:unused // read by patch_amd64.s
	power := uint32(1) << 31 // x^0
	for range 33 {
		top := power >> 31
		power = (power^top*crc32.Castagnoli)<<1 | top
	}
	for i := PageSize/wordBytes - 1; i >= 0; i-- {
		factors[i] = uint64(power)
		for range 64 {
			power = power>>1 ^ (power&1)*crc32.Castagnoli
		}
	}
	return factors
}()
