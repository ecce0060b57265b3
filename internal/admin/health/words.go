package health

// A Word is the short label of a State. Code compares it only with the constants below, so that a change of
// the wording changes no behaviour. Words that are only displayed have no constant.
type Word string

// The words of daemons.
const (
	WordUp          Word = "up"
	WordDown        Word = "down"
	WordBehind      Word = "behind"
	WordCatchingUp  Word = "catching up"
	WordDataLost    Word = "data lost"
	WordDraining    Word = "draining"
	WordNoLeader    Word = "no leader"
	WordNotReady    Word = "not ready"
	WordSlowDisk    Word = "slow disk"
	WordWrongAnswer Word = "wrong answer"
)

// The words of topics and channels.
const (
	WordOK         Word = "ok"
	WordFull       Word = "full"
	WordIdle       Word = "idle"
	WordInactive   Word = "inactive"
	WordNoConsumer Word = "no consumer"
	WordPaused     Word = "paused"
)

// IsUp reports whether w is WordUp, for templates.
func (w Word) IsUp() bool { return w == WordUp }

// IsDraining reports whether w is WordDraining, for templates.
func (w Word) IsDraining() bool { return w == WordDraining }

// IsPaused reports whether w is WordPaused, for templates.
func (w Word) IsPaused() bool { return w == WordPaused }
