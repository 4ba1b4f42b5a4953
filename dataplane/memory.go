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
		p.roles.Side().LosePage(uint32(f.Page))
	}
	p.events.Note(audit.Fault, map[string]any{"what": "memory", "page": f.Page, "gpa": f.GPA, "vcpu": f.VCPU, "optional": f.Optional})
}

// injectTries limits the attempts to find a page in the requested state.
const injectTries = 1000

// inject damages a page of this copy's memory at an operator's request, which has already been logged.
func (p *process) inject(d *ipc.Damage) {
	if d == nil {
		p.log.Warn("the fault request names no page")
		return
	}
	how := vmm.Injection{Clean: d.State == ipc.PageClean, Dirty: d.State == ipc.PageDirty, Quiet: d.Quiet}
	page, err := d.Page, error(nil)
	if page != ipc.AnyPage {
		err = p.machine.InjectDamage(page, how)
	} else {
		for range injectTries {
			if page, err = p.anyPage(); err != nil {
				break
			}
			if err = p.machine.InjectDamage(page, how); !errors.Is(err, vmm.ErrPageDirty) {
				break
			}
		}
	}
	if err != nil {
		p.roles.Refused(ipc.OrderDamage + ": " + err.Error())
		p.mu.Lock()
		p.noticeCause = ipc.DamageRefused
		p.mu.Unlock()
		p.change("")
		return
	}
	p.events.Note(audit.Operator, map[string]any{"order": ipc.OrderDamage, "page": page, "outcome": "damaged"})
}

var errNoPage = errors.New("the guest uses no memory yet")

// anyPage returns a random populated page.
func (p *process) anyPage() (int, error) {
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
