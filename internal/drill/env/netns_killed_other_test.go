//go:build !(linux && system)

package env

const killedDirEnv = "DRILL_ENV_TEST_FOLDER"

func runUntilKilled(string) {}
