package dataplane

import (
	"math"
	"time"
)

// runLoad measures how many CPUs a replica's vCPUs use. They run only in lockstep.
type runLoad struct {
	at, cpuTime time.Duration // time and vCPU run time at the last sample
	cpus        float64
}

// sample returns the load over about the last second. cpuTime returns the vCPUs' total CPU time.
func (l *runLoad) sample(now time.Duration, cpuTime func() time.Duration) float64 {
	if took := now - l.at; took >= time.Second {
		total := cpuTime()
		if l.cpus = 0; l.at != 0 && took < time.Minute { // else the process had another role meanwhile
			l.cpus = math.Round(100*float64(total-l.cpuTime)/float64(took)) / 100
		}
		l.at, l.cpuTime = now, total
	}
	return l.cpus
}
