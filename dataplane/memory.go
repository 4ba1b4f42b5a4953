package dataplane

import (
	"errors"
	"math/rand/v2"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/vmm"
)

// memoryFault handles a page of guest memory that the hardware can no longer read.
func (p *process) memoryFault(f vmm.MemoryFault) {
	if e := p.roles.Engine(); e != nil {
		e.Damaged(f) // first, because the guest may be stalled on the page
	} else {
		p.roles.Side().MarkPageLost(uint32(f.Page))
	}
	p.events.Note(audit.Fault, map[string]any{"what": "memory", "page": f.Page, "gpa": f.GPA, "vcpu": f.VCPU, "optional": f.Optional})
}

// maxInjectAttempts limits the attempts to find a page in the requested state.
const maxInjectAttempts = 1000

// injectMemoryDamage damages a page of this copy's memory at an operator's request, which has already been logged.
func (p *process) injectMemoryDamage(d *ipc.Damage) {
	if d == nil {
		p.log.Warn("the fault request names no page")
		return
	}
	injection := vmm.Injection{Clean: d.State == ipc.PageClean, Dirty: d.State == ipc.PageDirty, Quiet: d.Quiet}
	page, err := d.Page, error(nil)
	if page != ipc.AnyPage {
		err = p.machine.InjectDamage(page, injection)
	} else {
		for range maxInjectAttempts {
			if page, err = p.randomPage(); err != nil {
				break
			}
			if err = p.machine.InjectDamage(page, injection); !errors.Is(err, vmm.ErrPageDirty) {
				break
			}
		}
	}
	if err != nil {
		p.roles.Refused(ipc.CommandDamage + ": " + err.Error())
		p.mu.Lock()
		p.noticeCause = ipc.DamageRefused
		p.mu.Unlock()
		p.notifyChange("")
		return
	}
	p.events.Note(audit.Operator, map[string]any{"order": ipc.CommandDamage, "page": page, "outcome": "damaged"})
}

var errNoPage = errors.New("the guest uses no memory yet")

// randomPage returns a random populated page.
func (p *process) randomPage() (int, error) {
	ram := p.machine.RAM()
	from := rand.IntN(ram.Pages())
	for _, at := range []int{from, 0} {
		start, end, err := ram.Populated(at, ram.Pages())
		if err != nil {
			return 0, err
		}
		if start < end {
			return max(start, min(from, end-1)), nil
		}
	}
	return 0, errNoPage
}
