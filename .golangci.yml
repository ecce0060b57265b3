# 'make lint' runs these linters on every module. They look for bugs, not for style.
# Suppress a single finding with //nolint:LINTER // REASON; staticcheck's //lint:ignore has no effect.
version: "2"

run:
  build-tags: [long, invariants, system]

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck and unused
  enable: [bodyclose, copyloopvar, errorlint, gocheckcompilerdirectives, misspell, nilnesserr, nolintlint]
  settings:
    errcheck:
      exclude-functions:
        # Flush or Error returns the first error of these writers.
        - (*bufio.Writer).Write
        - (*bufio.Writer).WriteString
        - (*encoding/csv.Writer).Write
        # This fails only if the client has disconnected.
        - (net/http.ResponseWriter).Write
        # This fails only for an unknown flag, and then only completion is missing.
        - (*github.com/spf13/cobra.Command).RegisterFlagCompletionFunc
    errorlint:
      errorf: false # %v deliberately hides a cause from errors.Is
    misspell:
      ignore-rules: [adress] # the input of tests for "did you mean"
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      # The default checks of the staticcheck command, and ST1016, which requires one receiver name for each type.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      # An ignored error needs a comment on its line that gives the reason.
      - linters: [errcheck]
        source: ' // '
      # Cleanup and printed text are best effort. Durable writes check Sync.
      - linters: [errcheck]
        text: '\.(Close|Remove|RemoveAll|Kill|Fprint|Fprintf|Fprintln)`|`io\.WriteString`'
      # The next read or write reports a connection that is closed.
      - linters: [errcheck]
        text: '\.Set(Read|Write)?Deadline`|\.SetKeepAliveConfig`'
      # A reader returns these errors unwrapped.
      - linters: [errorlint]
        source: 'io\.(EOF|ErrUnexpectedEOF)'
      # In tests, an assertion follows a failed step, == asserts the exact error, and helpers close bodies.
      - linters: [errcheck, errorlint, bodyclose]
        path: _test\.go$|/testkit/

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
