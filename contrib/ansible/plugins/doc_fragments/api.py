"""The options that all modules have."""


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  api:
    description:
      - Members to ask, each as C(NAME@ADDRESS:PORT). The first one that answers and knows a leader is used.
      - Also from C(POLLUX_API), with commas between them.
    type: list
    elements: str
    required: true
  ca_file:
    description: A copy of C(pki/ca.crt) from a member's state directory. No other CA is trusted. Also from C(POLLUX_CA_FILE).
    type: path
    required: true
  token_file:
    description: A file with the token of C(pollux user add). Also from C(POLLUX_API_TOKEN_FILE).
    type: path
  token:
    description: The token itself, from a vault. It is used in the place of I(token_file).
    type: str
  timeout:
    description: Seconds to wait for each operation.
    type: int
    default: 600
"""
