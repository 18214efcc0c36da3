"""The contents of a release's fixture.

Each feature level has a module with `CONFIG`, its part of the config file, and `write`, which stores its features and
notes what to check. The tests must pass at any later date, so pause the jobs that would expire something.
"""
