package session

const (
	MissedRetry      = missedRetry
	DisconnectPrefix = disconnectPrefix
)
