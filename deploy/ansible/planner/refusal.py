"""The error that the planner reports to the operator."""


class Refusal(Exception):
    """A request that is invalid or unsafe. The message names the cause and, if known, the fix."""
