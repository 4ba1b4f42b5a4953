package nvme

import "github.com/pollux-ha/pollux/vmm/memory"

// pages resolves a command's physical region pages (section 4.3) to the segments for n bytes of data. All of them are
// in RAM.
func (c *Controller) pages(cmd *command, n uint64) (all []memory.Segment, s status) {
	if n > maxTransferBytes {
		return nil, invalidField
	}
	ram := c.p.RAM()
	add := func(at, align uint64) status {
		size := min(n, pageSize-at%pageSize)
		switch {
		case at%align != 0:
			return invalidOffset
		case !ram.Contains(at, size):
			return transferError
		}
		all, n = append(all, memory.Segment{Addr: at, Len: uint32(size)}), n-size
		return success
	}
	if s = add(cmd.qword(6), 4); s != success || n == 0 {
		return all, s
	}
	list := cmd.qword(8)
	if n <= pageSize {
		s = add(list, pageSize)
		return all, s
	}
	if list%8 != 0 {
		return nil, invalidOffset
	}
	for n > 0 && s == success {
		var e [8]byte
		if ram.Read(list, e[:]) != nil {
			return nil, transferError
		}
		at := le.Uint64(e[:])
		if list += 8; list%pageSize != 0 || n <= pageSize {
			s = add(at, pageSize)
		} else if list = at; at%pageSize != 0 { // a page's last entry points to the next list, which is a whole page, so no chain is endless
			s = invalidOffset
		}
	}
	return all, s
}

// fromGuest copies a command's data.
func (c *Controller) fromGuest(cmd *command, n uint64) ([]byte, status) {
	from, s := c.pages(cmd, n)
	if s != success {
		return nil, s
	}
	data := make([]byte, n)
	if c.p.RAM().Gather(from, 0, data) < len(data) { // a damaged page that could not be repaired
		return nil, transferError
	}
	return data, success
}

// toGuest responds to a command with n bytes: data, padded with zeros.
func (c *Controller) toGuest(cmd *command, data []byte, n uint64) status {
	to, s := c.pages(cmd, n)
	if s != success {
		return s
	}
	whole := make([]byte, n)
	copy(whole, data)
	if c.p.RAM().Scatter(to, 0, whole) < len(whole) {
		return transferError
	}
	return success
}
