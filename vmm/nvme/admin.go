package nvme

import "slices"

// The admin command set (section 5).
const (
	opDeleteSQ    = 0x00
	opCreateSQ    = 0x01
	opGetLog      = 0x02
	opDeleteCQ    = 0x04
	opCreateCQ    = 0x05
	opIdentify    = 0x06
	opAbort       = 0x08
	opSetFeatures = 0x09
	opGetFeatures = 0x0a
	opEvent       = 0x0c

	queueContiguous = 1 << 0 // in dword 11
	queueInterrupts = 1 << 1
	notAborted      = 1

	// maxEventRequests is how many Asynchronous Event Requests may be outstanding. Windows resends a refused one at
	// once, endlessly.
	maxEventRequests = 4
	namespaceNotices = 1 << 8                // its bit in the event configuration
	namespaceChanged = logNamespaces<<16 | 2 // the event: a notice, and its log page
)

// Features (section 5.21.1): the mandatory ones, and the write cache. Windows queries all of them.
const (
	featureArbitration = 0x01
	featurePower       = 0x02
	featureTemperature = 0x04
	featureRecovery    = 0x05
	featureCache       = 0x06
	featureQueues      = 0x07
	featureCoalescing  = 0x08
	featureVector      = 0x09
	featureAtomicity   = 0x0a
	featureEvents      = 0x0b

	saveFeature = 1 << 31 // in dword 10
)

// featureBits are the writable bits of each feature. Only the cache and the events affect the controller's behavior.
var featureBits = [featureEvents + 1]uint32{
	featureArbitration: 0xffff_ff07, featurePower: 0xe0, featureTemperature: 0xffff, featureRecovery: 0xffff, featureCache: 1,
	featureCoalescing: 0xffff, featureAtomicity: 1, featureEvents: 0xff | namespaceNotices,
}

// administer executes a command of the admin queue. None of them touches the disk's file.
func (c *Controller) administer(cmd *command) {
	var result uint32
	s := invalidOpcode
	switch cmd.opcode() {
	case opCreateCQ, opCreateSQ:
		s = c.createQueue(cmd)
	case opDeleteCQ:
		s = c.deleteCQ(uint16(cmd.dword(10)))
	case opDeleteSQ:
		s = c.deleteSQ(uint16(cmd.dword(10)))
	case opIdentify:
		s = c.identify(cmd)
	case opGetLog:
		s = c.getLog(cmd)
	case opAbort: // a fetched command is with the file system, which can't cancel it
		result, s = notAborted, success
	case opGetFeatures, opSetFeatures:
		result, s = c.feature(cmd, cmd.opcode() == opSetFeatures)
	case opEvent:
		if s = tooManyEvents; len(c.eventRequests) < maxEventRequests {
			c.eventRequests = append(c.eventRequests, cmd.id())
			return
		}
	}
	c.complete(0, cmd.id(), s, result)
}

func (c *Controller) createQueue(cmd *command) status {
	id, last, flags, other := int(cmd.dword(10)&0xffff), cmd.dword(10)>>16, cmd.dword(11), uint16(cmd.dword(11)>>16)
	q, completes, entry := ring{base: cmd.qword(6), size: uint16(last + 1)}, cmd.opcode() == opCreateCQ, uint64(commandSize)
	if completes {
		entry = completionSize
	}
	switch {
	case id >= len(c.sq) || completes && c.cq[id].size != 0 || !completes && c.sq[id].size != 0:
		return invalidQueue
	case last == 0 || last >= queueEntries:
		return invalidSize
	case flags&queueContiguous == 0 || !q.fits(c.p.RAM(), entry):
		return invalidField
	case completes && int(other) >= c.msix.Vectors():
		return invalidVector
	case completes:
		c.cq[id] = completions{ring: q, phase: true, interrupts: flags&queueInterrupts != 0, vector: other}
	case other == 0 || int(other) >= len(c.cq) || c.cq[other].size == 0:
		return invalidCQ
	default:
		c.sq[id] = submissions{ring: q, cq: other}
	}
	return success
}

func (c *Controller) deleteCQ(id uint16) status {
	switch {
	case id == 0 || int(id) >= len(c.cq) || c.cq[id].size == 0:
		return invalidQueue
	case slices.ContainsFunc(c.sq, func(q submissions) bool { return q.cq == id }):
		return queueInUse
	}
	c.cq[id] = completions{}
	return success
}

// deleteSQ aborts the queue's commands without completions (section 5.6). None of them touches guest memory any more.
func (c *Controller) deleteSQ(id uint16) status {
	if id == 0 || int(id) >= len(c.sq) || c.sq[id].size == 0 {
		return invalidQueue
	}
	before := len(c.inflight)
	c.inflight = slices.DeleteFunc(c.inflight, func(f *inflightCommand) bool { return f.sq == id })
	c.cq[c.sq[id].cq].reserved -= uint16(before - len(c.inflight))
	if c.sq[id] = (submissions{}); len(c.inflight) < before {
		c.reissue()
	}
	return success
}

func (c *Controller) feature(cmd *command, set bool) (result uint32, s status) {
	id, v := uint8(cmd.dword(10)), cmd.dword(11)
	switch {
	case set && cmd.dword(10)&saveFeature != 0:
		return 0, notSaveable
	case id == featureQueues && set && (v&0xffff == 0xffff || v>>16 == 0xffff):
		return 0, invalidField
	case id == featureQueues: // the number that exists, regardless of the request; zero-based
		pairs := uint32(len(c.sq) - 2)
		return pairs<<16 | pairs, success
	case id == featureVector && int(v&0xffff) < c.msix.Vectors(): // none is coalesced
		return v&0xffff | 1<<16, success
	case int(id) >= len(featureBits) || featureBits[id] == 0, id == featurePower && set && v&0x1f != 0:
		return 0, invalidField
	case id == featureTemperature && v>>16 != 0: // the lower threshold, or a sensor that is not there
		return 0, success
	case set:
		c.features[id] = v & featureBits[id]
		return 0, success
	}
	return c.features[id], success
}

// notifyGrowth sends the namespace change event, if the driver has enabled it and the queue has space. The next one is
// sent only after the driver has read the log.
func (c *Controller) notifyGrowth() {
	if c.grown && !c.growthReported && c.running() && c.features[featureEvents]&namespaceNotices != 0 && len(c.eventRequests) > 0 && c.cq[0].hasSpace() {
		c.complete(0, c.eventRequests[0], success, namespaceChanged)
		c.eventRequests, c.growthReported = slices.Delete(c.eventRequests, 0, 1), true
	}
}
