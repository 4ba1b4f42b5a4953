package ipc

// These commands make a process describe its VM, as text on the attached connection. The first excludes guest data.
const (
	CommandDiagnose          = "diagnose"
	CommandDiagnoseGuestData = "diagnose-guest-data"
)

// MaxDiagnosticsBytes limits the size of that text.
const MaxDiagnosticsBytes = 512 << 10
