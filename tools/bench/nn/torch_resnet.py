# SPDX-License-Identifier: MIT
"""ResNet-18 and ResNet-50 (He et al. 2015, with the stride on the 3 x 3), under torchvision's tensor names."""
from collections import OrderedDict

import torch
from torch import nn


class Block(nn.Module):
    def __init__(self, inputs: int, convolutions: list[tuple[int, int, int]], stride: int) -> None:
        super().__init__()
        self.depth, self.outputs = len(convolutions), inputs
        for number, (channels, size, step) in enumerate(convolutions, 1):
            self.add_module(f"conv{number}", nn.Conv2d(self.outputs, channels, size, step, size // 2, bias=False))
            self.add_module(f"bn{number}", nn.BatchNorm2d(channels))
            self.outputs = channels
        self.downsample = nn.Identity() if inputs == self.outputs else nn.Sequential(
            nn.Conv2d(inputs, self.outputs, 1, stride, bias=False), nn.BatchNorm2d(self.outputs))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        y = x
        for number in range(1, self.depth + 1):
            y = getattr(self, f"bn{number}")(getattr(self, f"conv{number}")(y))
            if number == self.depth:
                y += self.downsample(x)
            y = y.relu_()
        return y


def resnet(depth: int, classes: int = 10) -> nn.Module:
    layers = OrderedDict(conv1=nn.Conv2d(3, 64, 7, 2, 3, bias=False), bn1=nn.BatchNorm2d(64),
                         relu=nn.ReLU(inplace=True), maxpool=nn.MaxPool2d(3, 2, 1))
    channels = 64
    for stage, count in enumerate({18: (2, 2, 2, 2), 50: (3, 4, 6, 3)}[depth]):
        width, blocks = 64 << stage, []
        for stride in [2 if stage else 1] + [1] * (count - 1):
            basic = [(width, 3, stride), (width, 3, 1)]
            bottleneck = [(width, 1, 1), (width, 3, stride), (4 * width, 1, 1)]
            blocks.append(Block(channels, basic if depth == 18 else bottleneck, stride))
            channels = blocks[-1].outputs
        layers[f"layer{stage + 1}"] = nn.Sequential(*blocks)
    layers.update(avgpool=nn.AdaptiveAvgPool2d(1), flatten=nn.Flatten(), fc=nn.Linear(channels, classes))
    return nn.Sequential(layers)
