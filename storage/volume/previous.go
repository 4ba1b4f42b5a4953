package volume

// PreviousSuffix is appended to a volume's path for its part of the undo log (storage/undolog), which is set aside and
// deleted with it.
const PreviousSuffix = ".previous"
