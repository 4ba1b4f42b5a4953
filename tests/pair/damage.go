package pair

import (
	"time"

	"github.com/pollux-ha/pollux/vmm"
)

// hurt damages a page of a running guest's memory.
func (m *machine) hurt(n int) {
	m.lock.Lock()
	page, e := n%usedPages, m.p.roles.Engine()
	if e == nil || !m.running || m.staying || m.gaveUp || m.damaged[page] {
		m.lock.Unlock()
		return
	}
	m.spoil(page)
	m.damaged[page] = true
	m.lock.Unlock()
	m.p.w.trace("page %d of %v is damaged", page, m.p)
	go e.Damaged(vmm.MemoryFault{Page: page, VCPU: 0})
}

// lose damages a page of a replica's image.
func (m *machine) lose(n int) {
	a, _ := m.p.roles.Applied()
	if first, _, err := m.ram.Populated(n%usedPages, 1); a.Mirrored && err == nil && first > n%usedPages {
		return // a mirror has freed it
	}
	m.spoil(n % usedPages)
	m.p.w.trace("%v loses page %d of its image", m.p, n%usedPages)
	m.p.roles.Side().MarkPageLost(uint32(n % usedPages))
}

func (m *machine) spoil(page int) {
	content := m.ram.Image().Page(page)
	for i, b := range content {
		content[i] = b ^ 0x5a
	}
}

// PageDirty and the other methods here are what lockstep needs of a machine whose pages can be repaired.
func (m *machine) PageDirty(page int) (bool, error) {
	m.lock.Lock()
	defer m.lock.Unlock()
	if !m.logging {
		return false, errNoRecord
	}
	return m.dirty[page] || m.hot[page] || m.ram.IsDirty(page) || page >= m.watched, nil
}

func (m *machine) StillDamaged(page int) bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.damaged[page]
}

func (m *machine) GiveUpDamage() {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.gaveUp = true
}

func (m *machine) FoundDamaged(int) {}

// Heal has to bring what the page held.
func (m *machine) Heal(page int, data []byte) error {
	time.Sleep(m.healing)
	m.lock.Lock()
	defer m.lock.Unlock()
	if !m.damaged[page] || m.gaveUp {
		return nil
	}
	copy(m.ram.Page(page), data)
	delete(m.damaged, page)
	m.p.w.count("pages healed")
	if v, ok := pageValue(data, page); !m.p.dead() && (!ok || v != m.now.ram[page]) {
		m.p.w.violation("memory", "%v repairs page %d with %d (whole: %v); it held %d", m.p, page, v, ok, m.now.ram[page])
	}
	return nil
}

// badBlock has the guest read a block that its disk can't read any more. What comes from the replica is written back.
func (m *machine) badBlock(block int) {
	m.lock.Lock()
	e := m.p.roles.Engine()
	if e == nil || !m.running || m.staying || m.now.writing(block) || m.reading[block] {
		m.lock.Unlock()
		return
	}
	want := m.now.disk[block]
	m.reading[block] = true // the disk's worker keeps writes to the range waiting
	m.lock.Unlock()
	go func() {
		b := make([]byte, blockBytes)
		err := e.FetchBlocks(0, b, blockAt(block))
		m.lock.Lock()
		defer m.lock.Unlock()
		delete(m.reading, block)
		if err != nil || m.p.dead() || !m.running {
			return
		}
		m.p.w.count("blocks healed")
		if v, ok := blockValue(b); !ok || v != want {
			m.p.w.violation("disk", "%v reads %d (whole: %v) of its replica's block %d; it holds %d", m.p, v, ok, block, want)
		}
		_, _ = m.disk.WriteAt(b, blockAt(block))
	}()
}
