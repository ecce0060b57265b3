package session

const (
	DepartureTick    = departureTick
	MissedRetry      = missedRetry
	DisconnectPrefix = disconnectPrefix
)
