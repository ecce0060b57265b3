package lookup

import (
	"context"
	"encoding/json"
	"net/http"

	"nsqraft/internal/api/policy"
)

// AnswerIdleCheck sends the answer in the name of this process, and returns the registry's latest check
// of idle channels. Its errors are those of Call.
func (c *Client) AnswerIdleCheck(ctx context.Context, answer policy.IdleAnswer) (check policy.IdleCheck, err error) {
	answer.Instance = c.config.Identity().Instance
	body, _ := json.Marshal(answer) // plain data
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: policy.IdlePath, Body: body}, &check)
	return check, err
}
