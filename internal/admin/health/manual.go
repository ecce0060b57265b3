package health

// manualPage is the page that explains the problems, relative to the repository or the installed documentation.
const manualPage = "docs/reference/health-checks.md"

// Manual returns the address of the manual's section about the problems of a kind.
func Manual(kind Kind) string { return manualPage + "#" + string(kind) }

// Manual returns the address of the manual's section about p.
func (p *Problem) Manual() string { return Manual(p.Kind) }
