package ipc

// These orders ask a process to describe its machine, as text on the connection that comes along. The first excludes guest data.
const (
	OrderDiagnose          = "diagnose"
	OrderDiagnoseGuestData = "diagnose-guest-data"
)

// DiagnosticsMax bounds that text, in bytes.
const DiagnosticsMax = 512 << 10
