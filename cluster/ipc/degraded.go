package ipc

// CapHealthProbes is in Hello.Capabilities if the process answers health probes as a replica. Version 0.4.0 does not.
const CapHealthProbes = "report-health"

// Facts about slow components.
const (
	// FactDegraded means that a component of Host, or the link to it, is much slower than usual. Cause names the
	// component.
	FactDegraded = "degraded"
	// FactEvacuate means that the guest would run better on its replica.
	FactEvacuate = "evacuate"
)

// The components that a FactDegraded can name.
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
