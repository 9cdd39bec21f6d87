"""Starts LedgerMQ for checks and measurements. Directories of scripts link to this package, so that it needs no entry in `sys.path`."""
