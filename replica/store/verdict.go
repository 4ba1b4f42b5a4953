package store

import (
	"bytes"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// These functions decide which copy is good. A checksum counts only against its own copy: one that matches may have been
// computed after the damage. In all of them nil data is unreadable, and a nil reply means that the other host gave none.

type verdict int

const (
	noReply     verdict = iota // the other copy may be good
	noGoodCopy                 // neither copy matches the checksum
	useOther                   // the other copy does
	badChecksum                // both copies and the other host's checksum agree
)

// decideRepair decides what to do about a block that does not match its checksum. If the damage was known before, a
// resync may have copied it, and agreement proves nothing.
func decideRepair(want cbt.Sum, own []byte, other *checkpoint.BlockReply, knownBefore bool) verdict {
	switch {
	case other == nil:
		return noReply
	case other.Data == nil:
		return noGoodCopy
	case cbt.SumOf(other.Data) == want:
		return useOther
	case other.Verified && !other.Damaged && !knownBefore && bytes.Equal(own, other.Data):
		return badChecksum
	}
	return noGoodCopy
}

// sharedDamage returns what the other host's damage means for this copy, whose range has the hash own. Both hosts list it,
// so that it outlasts a failover.
func sharedDamage(theirs cbt.Damage, own uint64, primary bool) (ours cbt.Damage, affected bool) {
	ours = cbt.Damage{Offset: theirs.Offset, Bytes: theirs.Bytes, Kind: cbt.Lost, Own: own}
	switch theirs.Kind {
	case cbt.Conflict:
		ours.Kind, ours.Other = cbt.Conflict, theirs.Own
		return ours, own == theirs.Other
	case cbt.Corrupt, cbt.Lost:
		ours.Other = theirs.Other
		return ours, !primary && own == theirs.Own
	}
	return ours, !primary && theirs.Kind == cbt.Unreadable
}

// resolved reports whether damage is gone. Damage of kind Corrupt ends by its checksum instead, and any kind ends by
// being overwritten.
func resolved(d cbt.Damage, own []byte, other *checkpoint.BlockReply, primary bool) bool {
	if own == nil {
		return false
	}
	rewritten, equal := xxh3.Hash(own) != d.Own, other != nil && bytes.Equal(own, other.Data)
	switch d.Kind {
	case cbt.Conflict:
		return equal || rewritten && other == nil
	case cbt.Lost:
		return !primary && equal && !other.Damaged
	}
	return d.Kind == cbt.Unreadable && (equal || other == nil || !primary)
}

// sameConflict reports whether both copies still hold the versions that were found to conflict.
func sameConflict(d cbt.Damage, own []byte, other *checkpoint.BlockReply) bool {
	return other != nil && xxh3.Hash(own) == d.Own && xxh3.Hash(other.Data) == d.Other
}
