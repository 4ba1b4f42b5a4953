package volume

// PreviousSuffix is appended to a volume's path for its part of the undo log (internal/base/undo), which is set aside and deleted with it.
const PreviousSuffix = ".previous"
