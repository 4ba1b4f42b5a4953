package vmm

import "sync/atomic"

// crew directs the threads at the gate without a mutex. The last vCPU thread to arrive is the leader. The others are
// followers: they sleep until the leader has work for them, or releases them.
type crew struct {
	arrived   atomic.Int32
	releases  atomic.Uint64 // how often all vCPUs have been released
	dismissed atomic.Bool   // the threads must exit

	task  func(*vcpu)             // for each follower to run once; published by tasks
	tasks atomic.Uint64           // how many there have been
	job   atomic.Pointer[pageJob] // work that any thread may share; nil if none

	orders   event        // followers wait for it
	working  atomic.Int32 // threads that have not finished the task, or are working on the job
	finished event        // working has dropped to 0
}

// arrive counts the calling vCPU thread in, and returns leads if it is the last. Otherwise it follows the leader until
// it is released or dismissed.
func (m *Machine) arrive(v *vcpu) (leads bool) {
	c := &m.gate.crew
	release, task := c.releases.Load(), c.tasks.Load() // neither changes until all have arrived
	spin := m.gate.saveOnArrival.Load() && m.spin      // only in a pause do orders follow each other closely
	if int(c.arrived.Add(1)) == len(m.vcpus) {
		return true
	}
	for {
		seen := c.orders.count.Load()
		switch {
		case c.releases.Load() != release, c.dismissed.Load():
			return false
		case c.tasks.Load() != task:
			task++
			c.task(v)
			c.finish()
		case v.wantSample.Load():
			m.gate.Lock()
			if m.gate.maySample() {
				v.takeSample()
			}
			m.gate.Unlock()
		}
		m.help()
		c.orders.await(seen, spin)
	}
}

// onEachThread runs task for each vCPU on that vCPU's thread, and returns when all have finished.
func (m *Machine) onEachThread(leader *vcpu, task func(*vcpu)) {
	c := &m.gate.crew
	c.task = task
	c.working.Add(int32(len(m.vcpus) - 1))
	c.tasks.Add(1)
	c.orders.signal(everyone)
	task(leader)
	c.awaitFinished(m.spin)
}

// help works on the job, if there is one. Any goroutine may call it, and the leader does not wait for one that is late.
func (m *Machine) help() {
	c := &m.gate.crew
	if c.job.Load() == nil {
		return
	}
	c.working.Add(1)
	if job := c.job.Load(); job != nil { // the leader can't reuse it from now on
		job.run(m.ram.Bytes())
	}
	c.finish()
}

func (c *crew) finish() {
	if c.working.Add(-1) == 0 {
		c.finished.signal(1)
	}
}

func (c *crew) awaitFinished(spin bool) {
	for seen := c.finished.count.Load(); c.working.Load() > 0; seen = c.finished.count.Load() {
		c.finished.await(seen, spin)
	}
}

// release lets the followers leave.
func (c *crew) release() {
	c.arrived.Store(0)
	c.releases.Add(1)
	c.orders.signal(everyone)
}

// dismiss makes the followers exit, including those that are yet to arrive.
func (c *crew) dismiss() {
	c.dismissed.Store(true)
	c.orders.signal(everyone)
}
