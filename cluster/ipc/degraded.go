package ipc

// ReportsHealth is in Hello.Follows of a process that, as a replica, answers health probes. Version 0.4.0 does not.
const ReportsHealth = "report-health"

// Facts about slow parts.
const (
	// FactDegraded says that a part of Host, or the link to it, is much slower than usual. Cause is the part.
	FactDegraded = "degraded"
	// FactEvacuate says that the guest would run better on its replica.
	FactEvacuate = "evacuate"
)

// The parts of a FactDegraded.
const (
	PartCPU     = "CPU"
	PartDisk    = "disk"
	PartJournal = "journal"
	PartLink    = "replication link"
)

// Evacuation returns a status's FactEvacuate, or the zero Fact. The status may be nil.
func Evacuation(s *Status) Fact {
	if s != nil {
		for _, f := range s.Facts {
			if f.Kind == FactEvacuate {
				return f
			}
		}
	}
	return Fact{}
}
