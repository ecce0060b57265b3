package load

import "fmt"

// Progress holds the outcome of a load, as record numbers. The zero value states that nothing was
// published.
type Progress struct {
	Acknowledged int // this record and all earlier ones were acknowledged
	Uncertain    int // the last record that may have been stored without an acknowledgement
}

// Describe returns the outcome of every record as a sentence. unit is the name of a record, such as
// "line".
func (p Progress) Describe(unit string) string {
	text := "no " + unit + " was acknowledged"
	switch {
	case p.Acknowledged == 1:
		text = Range(unit, 1, 1) + " was acknowledged"
	case p.Acknowledged > 1:
		text = Range(unit, 1, p.Acknowledged) + " were acknowledged"
	case p.Uncertain == 0:
		return "no " + unit + " was published"
	}

	if p.Uncertain > p.Acknowledged {
		text += "; " + Range(unit, p.Acknowledged+1, p.Uncertain) + " may have been published"
	}
	return text + "; no later " + unit + " was published"
}

// Range returns a text such as "line 3" or "lines 3 to 7". The numbers have no separators, so that
// they can be copied into a command.
func Range(unit string, first, last int) string {
	if first == last {
		return fmt.Sprintf("%s %d", unit, first)
	}
	return fmt.Sprintf("%ss %d to %d", unit, first, last)
}
