"""When the cloud warns that the API server cannot reach the conversion webhook."""

import pytest

from modules.admission.config import Register
from modules.admission.registration import unreachable


@pytest.mark.parametrize(
    ("register", "in_pod", "cause"),
    [
        (Register(), True, "no webhook address"),
        (Register(), False, "no webhook address"),
        (Register(service="beehive-admission"), False, "outside a Pod"),
        (Register(service="beehive-admission"), True, ""),
        (Register(url="https://cloud.example:9443"), False, ""),
    ],
)
def test_the_warning_names_its_cause(register, in_pod, cause):
    warning = unreachable(register, in_pod=in_pod)
    assert cause in warning if cause else warning == ""
