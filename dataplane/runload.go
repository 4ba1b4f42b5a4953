package dataplane

import (
	"math"
	"time"
)

// runLoad measures how many CPUs a replica's vCPUs use. They run only in lockstep.
type runLoad struct {
	at, ran    time.Duration // time and vCPU run time at the last sample
	processors float64
}

// sample returns the load over about the last second. cpuTime returns the vCPUs' total CPU time.
func (l *runLoad) look(now time.Duration, ran func() time.Duration) float64 {
	if took := now - l.at; took >= time.Second {
		total := ran()
		if l.processors = 0; l.at != 0 && took < time.Minute { // else the process had another role meanwhile
			l.processors = math.Round(100*float64(total-l.ran)/float64(took)) / 100
		}
		l.at, l.ran = now, total
	}
	return l.processors
}
