# The linter's rules. Version pinned in the Makefile; `make lint` builds it once.
version: "2"
linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  disable:
    - govet # `make vet` runs it
  enable:
    - bodyclose
    - copyloopvar
    - durationcheck
    - errorlint
    - nilerr
    - nolintlint
    - unconvert
    - wastedassign
  settings:
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    errorlint:
      comparison: false # io.EOF and sentinels that are never wrapped are compared in place
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1005, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    presets: [std-error-handling, common-false-positives]
    rules:
      - path: vmm/kvm/ # structures of the kernel have fields that Go code never sets
        linters: [unused]
      - text: 'SA1019: .*(s2\.Encode|age\.(Generate|Parse)X25519)' # the replication stream and released keys have these formats
        linters: [staticcheck]
      - path: test/ # packages of test doubles
        linters: [errcheck]
      - path: _test\.go
        linters: [errcheck, bodyclose]
formatters:
  enable: [gofmt]
