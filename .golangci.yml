# 'make lint' runs these linters on every module. They look for bugs, not for style.
# Suppress a single finding with //nolint:LINTER // REASON.
version: "2"

run:
  build-tags: [long, invariants]

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck and unused
  enable: [bodyclose, copyloopvar, durationcheck, errorlint, gocheckcompilerdirectives, makezero, misspell, nilnesserr, nolintlint]
  settings:
    staticcheck:
      # The default checks of the staticcheck command. The others are matters of style.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
    errorlint:
      errorf: false # %v deliberately hides a cause from errors.Is
    nolintlint:
      require-explanation: true
      require-specific: true

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
