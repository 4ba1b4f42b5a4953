package e1000

const (
	regCTRL    = 0x0000
	regCTRLDup = 0x0004
	regSTATUS  = 0x0008
	regEEC     = 0x0010
	regEERD    = 0x0014
	regCTRLExt = 0x0018
	regMDIC    = 0x0020
	regVET     = 0x0038
	regICR     = 0x00c0
	regICS     = 0x00c8
	regIMS     = 0x00d0
	regIMC     = 0x00d8
	regIAM     = 0x00e0
	regRCTL    = 0x0100
	regTCTL    = 0x0400
	regPBA     = 0x1000
	regPSRCTL  = 0x2170
	regRX      = 0x2800
	regTX      = 0x3800
	regRFCTL   = 0x5008
	regMTA     = 0x5200
	regRA      = 0x5400
	regVFTA    = 0x5600
	regSWSM    = 0x5b50

	queueStride = 0x100
	txQueues    = 2

	ctrlMasterDisable = 1 << 2
	ctrlReset         = 1 << 26
	ctrlVLAN          = 1 << 30
	ctrlPHYReset      = 1 << 31
	extAutoMask       = 1 << 27
	statusLink        = 1 << 1
	statusPHYReset    = 1 << 10
	statusMaster      = 1 << 19
	eecRequest        = 1 << 6 // the next bit grants it
	enable            = 1 << 1 // in RCTL and TCTL

	causeSent     = 1 << 0
	causeTXEmpty  = 1 << 1
	causeLink     = 1 << 2
	causeRXLow    = 1 << 4
	causeReceived = 1 << 7
	causeMDIO     = 1 << 9
	causeAsserted = 1 << 31
	allCauses     = 0x01f7_82d7

	receiveAddresses = 16
	addressValid     = 1 << 31
	packetBufferKiB  = 40
)

type register struct {
	offset            uint64
	initial, variable uint32
}

// registerTable lists the registers that hold a value; all others read as 0. Its order is part of the state's format.
var registerTable = func() []register {
	const all = 0xffff_ffff
	table := []register{
		{regCTRL, 0x0010_0241, all &^ ctrlReset}, {regSTATUS, 0x0000_0681, statusPHYReset}, // 1 Gbit/s, full duplex
		{regEEC, 0x0000_0300, 0x77}, {regEERD, 0, all}, {regCTRLExt, 0, all &^ 0x3000}, {regMDIC, mdicReady, all}, {regVET, 0x8100, 0xffff},
		{regICR, 0, allCauses}, {regIMS, 0, allCauses}, {regRCTL, 0, all}, {regTCTL, 0, all},
		{regPBA, 0, 0x1f}, {regPSRCTL, 0x0004_0402, 0x3f3f_3f7f}, {regSWSM, 0, 0xf},
		{0x0410, 0x0060_2008, all},   // TIPG
		{0x0e00, 0x0007_0602, all},   // LEDCTL
		{0x0f00, 0x0000_0008, all},   // EXTCNF_CTRL
		{0x1008, packetBufferKiB, 0}, // PBS
		{0x1010, 0x8004_0000, 0},     // EEMNGCTL: the configuration is loaded
		{0x102c, nvmDone, 0},         // EEWR: the NVM is read-only
		{0x2160, 0, 0x8000_fff8},     // FCRTL
		{0x2168, 0, 0x0000_fff8},     // FCRTH
		{0x5000, 0x0000_0300, all},   // RXCSUM
	}
	add := func(variable uint32, count uint64, offsets ...uint64) {
		for _, offset := range offsets {
			for i := range count {
				table = append(table, register{offset + 4*i, 0, variable})
			}
		}
	}
	for _, ring := range []uint64{regRX, regRX + queueStride, regTX, regTX + queueStride} {
		add(all&^0xf, 1, ring)
		add(0xf_ff80, 1, ring+ringLength)
		add(0xffff, 1, ring+ringHead, ring+ringTail, ring+0x20, ring+0x2c) // and the interrupt delays
		add(all, 1, ring+ringBaseHigh, ring+0x28)                          // and the thresholds
	}
	table = append(table, register{regTX + 0x40, 0x403, all}, register{regTX + queueStride + 0x40, 0x403, all}) // TARC
	add(all, 1, regIAM, regRFCTL)
	add(all, 128, regMTA, regVFTA)
	add(all, 2*receiveAddresses, regRA)
	add(all, (statisticsEnd-statistics)/4, statistics)

	// These have no effect, but drivers read them back.
	add(0xffff, 1, 0x002c, 0x0030, 0x00c4, 0x0170, 0x0458, 0x5f40) // FCAH, FCT, ITR, FCTTV, AIT, FCRTV
	add(0xffff, 5, 0x00e8)                                         // EITR
	add(all, 1, 0x0028, 0x00dc, 0x00e4, 0x0f10, 0x2c00, 0x2c08)    // FCAL, EIAC, IVAR, POEMB, RSRPD, RAID
	add(all, 1, 0x5800, 0x5808, 0x5818, 0x5820, 0x5b00, 0x5b64)    // WUC, WUFC, MRQC, MANC, GCR, GCR2
	add(all, 32+10, 0x5c00)                                        // RETA, RSSRK
	add(all, 1, 0xb608, 0xb614, 0xb620, 0xb634, 0xb638)            // time stamping; older Linux divides by TIMINCA
	return table
}()

// registerIndex is one more than each register's position in registerTable.
var registerIndex = func() (index [0xc000 / 4]uint16) {
	for i, r := range registerTable {
		index[r.offset/4] = uint16(i + 1)
	}
	return index
}()

func stored(offset uint64) bool {
	return offset/4 < uint64(len(registerIndex)) && registerIndex[offset/4] != 0
}

func (s *state) reg(offset uint64) *uint32 { return &s.regs[registerIndex[offset/4]-1] }

// resetMAC keeps the PHY and the packet buffer allocation.
func (n *NIC) resetMAC() {
	for i, r := range registerTable {
		if r.offset != regPBA {
			n.regs[i] = r.initial
		}
	}
	*n.reg(regRA), *n.reg(regRA + 4) = le.Uint32(n.permanent[:]), uint32(le.Uint16(n.permanent[4:]))|addressValid
	clear(n.contexts[:])
	n.publishMAC()
	n.dropBacklog()
	n.updatePolling()
	n.raise(0)
}

func (n *NIC) receiveAddress(i uint64) (mac [6]byte, valid bool) {
	high := *n.reg(regRA + 8*i + 4)
	le.PutUint32(mac[:], *n.reg(regRA + 8*i))
	le.PutUint16(mac[4:], uint16(high))
	return mac, high&addressValid != 0
}

// publishMAC sets the address that is announced after a failover.
func (n *NIC) publishMAC() {
	mac, valid := n.receiveAddress(0)
	if !valid || mac[0]&1 != 0 {
		mac = n.permanent
	}
	n.SetMAC(mac)
}

// raise adds interrupt causes, and updates the line.
func (n *NIC) raise(causes uint32) {
	mask := *n.reg(regIMS)
	if n.negotiated && mask&causeLink != 0 {
		n.negotiated, causes = false, causes|causeLink
	}
	*n.reg(regICR) |= causes & allCauses
	n.fn.SetINTx(*n.reg(regICR)&mask != 0)
}

func (n *NIC) acknowledge(causes uint32) {
	if *n.reg(regICR)&*n.reg(regIMS) != 0 && *n.reg(regCTRLExt)&extAutoMask != 0 {
		*n.reg(regIMS) &^= *n.reg(regIAM)
	}
	*n.reg(regICR) &^= causes
	n.raise(0)
}

func (n *NIC) read(offset uint64) uint32 {
	if offset == regCTRLDup {
		offset = regCTRL
	}
	if !stored(offset) {
		return 0
	}
	v := *n.reg(offset)
	switch {
	case offset == regSTATUS:
		if n.linkUp {
			v |= statusLink
		}
		if *n.reg(regCTRL)&ctrlMasterDisable == 0 {
			v |= statusMaster
		}
	case offset == regICR && v != 0:
		// Also for masked causes: on a shared line, Linux would otherwise clear them without serving them.
		v |= causeAsserted
		n.acknowledge(v)
	case offset == regEEC:
		v |= v & eecRequest << 1
	case offset == regPBA:
		v |= (packetBufferKiB - v) << 16
	case offset == regSWSM:
		*n.reg(offset) |= 1 // reading takes the semaphore
	case offset >= statistics && offset < statisticsEnd:
		*n.reg(offset) = 0
	}
	return v
}

func (n *NIC) write(offset uint64, v uint32) {
	switch offset {
	case regCTRL, regCTRLDup:
		n.writeControl(v)
	case regSTATUS:
		*n.reg(offset) &= v | ^uint32(statusPHYReset)
	case regEERD:
		*n.reg(offset) = n.readNVM(v)
	case regMDIC:
		*n.reg(offset) = n.accessPHY(v)
	case regICR:
		n.acknowledge(v)
	case regICS:
		n.raise(v)
	case regIMS:
		*n.reg(regIMS) |= v & allCauses
		n.raise(0)
	case regIMC:
		*n.reg(regIMS) &^= v
		n.raise(0)
	case regRCTL:
		if v&^*n.reg(offset)&enable != 0 && n.active && !n.fed {
			n.DrainTap(0)
		}
		fallthrough
	case regRX + ringTail:
		n.store(offset, v)
		n.deliverBacklog()
	case regTCTL, regTX + ringTail, regTX + queueStride + ringTail:
		n.store(offset, v)
		n.transmit()
	case regRA, regRA + 4:
		n.store(offset, v)
		n.publishMAC()
	default:
		n.store(offset, v)
	}
}

func (n *NIC) store(offset uint64, v uint32) {
	if stored(offset) && (offset < statistics || offset >= statisticsEnd) {
		r := registerTable[registerIndex[offset/4]-1]
		*n.reg(offset) = r.initial&^r.variable | v&r.variable
	}
}

func (n *NIC) writeControl(v uint32) {
	if n.store(regCTRL, v); v&ctrlReset != 0 {
		n.resetMAC()
	}
	if v&ctrlPHYReset != 0 {
		n.phy, n.negotiated = phyDefaults, true
		*n.reg(regSTATUS) |= statusPHYReset
		n.raise(0)
	}
	n.serve()
}
