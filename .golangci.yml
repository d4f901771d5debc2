# `golangci-lint run` reports findings on the lines that changed since release 0.5.0. `make check-go` also applies
# every check except errcheck and ineffassign to the older lines (.ci/lint-go).
version: "2"

run:
  # CI runs the linters at the lowest priority, so there is no timeout.
  timeout: 0s
  allow-parallel-runners: true

issues:
  new-from-rev: 67b3b85f
  max-issues-per-linter: 0
  max-same-issues: 0
  # An errcheck finding on an old line must not hide another linter's finding there.
  uniq-by-line: false

formatters:
  enable: [gofmt]
  settings:
    gofmt:
      simplify: false
  exclusions:
    generated: disable

linters:
  default: none
  enable: [errcheck, govet, ineffassign, staticcheck, unused]
  settings:
    errcheck:
      # Names the receiver's type, which the rules below match.
      verbose: true
    govet:
      # This analyzer belongs to go fix, not to go vet.
      disable: [inline]
    staticcheck:
      # QF suggests other ways to write correct code. ST1023 forbids naming a type that could be inferred.
      checks: [all, -QF*, -ST1023]
  exclusions:
    generated: disable
    rules:
      - linters: [errcheck]
        text: '`fmt\.Fprint(f|ln)?`'
      # Closing an HTTP body, a connection or a listener flushes nothing. Files and stores are checked.
      - linters: [errcheck]
        text: '`\(io\.Closer\)\.Close`'
        source: '\.Body\.Close\(\)'
      - linters: [errcheck]
        text: '`\((net\.Conn|net\.Listener|\*google\.golang\.org/grpc\.ClientConn)\)\.Close`'
